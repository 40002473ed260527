/** The lists that come with the overview: instruments and the audit trail. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText } from "../../web/page/numbers.js";
import { Table } from "../../web/page/table.js";
import { shownTime, zoned } from "../../web/page/times.js";
import { ALL_INSTRUMENTS, ask, changeInstrument } from "./actions.js";
import { addressOf } from "./address.js";
import { Find, Panel, Partition, countOf, words } from "./parts.js";

const ACTIONS_KEPT = 1_000;

/** @param {import("./parts.js").ViewProps} props */
export function Instruments({ overview: { market }, mayAct }) {
  /** @param {any} each */
  const cells = (each) => [
    html`<strong>${each.symbol}</strong><${Partition} row=${each} />`, html`<bdi>${each.name}</bdi>`,
    html`<span class=${`state ${stateClass(each.state)}`}>${words(each.state)}</span>`,
    each.reason + (each.isHeld ? " held" : ""), each.last ?? "–", countText(each.volume),
    ["orders", "trades"].map((view) => html`<a href=${addressOf(view, "", { symbol: each.symbol })}>${view}<span class="hidden"> in ${each.symbol}</span></a>`),
    ...(mayAct ? [(each.state === "TRADING" ? ["halt", "close"] : ["resume", "open"]).map((verb) => html`
      <button type="button" onClick=${() => ask(changeInstrument(verb, each.symbol))}>
        ${verb[0].toUpperCase()}${verb.slice(1)}<span class="hidden"> ${each.symbol}</span>
      </button>
    `)] : []),
  ];
  const tools = html`
    <${Find} label="Find an instrument" />
    ${mayAct && ALL_INSTRUMENTS.map(([verb, text]) => html`
      <button type="button" class=${verb.startsWith("emergency") ? "danger" : ""} onClick=${() => ask(changeInstrument(verb, ""))}>${text}</button>
    `)}
  `;
  return html`<div class="view">
    <${Panel} title="Instruments" kind="whole tall" tools=${tools} foot=${market ? countOf({ ...market, shown: market.rows.length }, "instrument") : "No node answers."}>
      <${Table} caption="Instruments" heads=${["Symbol", "~Name", "State", "~Reason", "Last#", "~Volume#", "~Lists#", ...(mayAct ? ["Action#"] : [])]}
        rows=${market?.rows ?? []} cells=${cells} keyOf=${(/** @type {any} */ each) => each.symbol} />
    <//>
  </div>`;
}

/** @param {string} state */
function stateClass(state) {
  if (state === "TRADING") return "";
  return state === "HALTED" || state.endsWith("CLOSED") ? "halted" : "auction";
}

/** @param {import("./parts.js").ViewProps} props */
export function Audit({ overview: { audit, auditCount } }) {
  const foot = audit && html`
    ${countOf({ ...auditCount, shown: audit.length }, "action")}
    ${auditCount.total >= ACTIONS_KEPT && html` Older ones are in the events: <code>exchange records events read</code>.`}
  `;
  return html`<div class="view">
    <${Panel} title="What operators did" kind="whole tall wrapping" tools=${html`<${Find} label="Find an action" />`} foot=${foot}>
      <${AuditTable} rows=${audit} />
    <//>
  </div>`;
}

/**
 * Its rows wrap and differ in height, so all of them are drawn.
 * @param {{rows?: any[] | null}} props
 */
export function AuditTable({ rows }) {
  if (!rows?.length) return html`<p class="empty">${rows ? "No action." : "No node answers."}</p>`;
  return html`
    <table class="audit">
      <caption class="hidden">What operators did, the newest first</caption>
      <thead><tr>${[zoned("Time"), "Operator", "Action", "Reason", "Outcome"].map((head) => html`<th scope="col">${head}</th>`)}</tr></thead>
      <tbody>${rows.map((each) => html`
        <tr key=${each.time + each.summary + each.partition}>
          <td>${shownTime(each.time)}<${Partition} row=${each} /></td>
          <td><strong>${each.operator}</strong>${each.certificate && each.certificate !== each.operator && html` <small>through ${each.certificate}${each.addedBy && `, added by ${each.addedBy}`}</small>`}</td>
          <td>${each.details.length === 0 ? each.summary : html`
            <details>
              <summary>${each.summary}</summary>
              <ul>${each.details.map((/** @type {string} */ line) => html`<li>${line}</li>`)}</ul>
            </details>
          `}</td>
          <td>${each.reason}</td>
          <td class=${each.outcome === "refused" ? "down" : ""}>${each.outcomeText}</td>
        </tr>
      `)}</tbody>
    </table>
  `;
}
