/**
 * Compliance: the list of alerts, and the settings of the rules. The list is read once and on request,
 * so that no row moves under the pointer.
 */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText, countedText } from "../../web/page/numbers.js";
import { momentText, zoned } from "../../web/page/times.js";
import { addressOf, queryText } from "./address.js";
import { ALERTS, Accounts, Alert, AlertStatus, Named } from "./compliance-alert.js";
import { StoredOrders } from "./compliance-orders.js";
import { Facts, Panel, Trouble, useAnswer, words } from "./parts.js";
import { Filters, OF_TIMES, Refresh, inZone, only } from "./records.js";

const COUNT_MS = 10_000;
const TABS = { "": "Alerts", orders: "Orders", rules: "Rules" };
const RULES = ["spoofing", "layering", "wash_trades", "front_running", "marking_the_close", "quote_stuffing", "structuring", "pass_through", "one_sided_losses"];

/** @type {import("./records.js").Field[]} */
const OF_ALERTS = [
  ["status", "Status", "select", [["", "open"], ["closed", "closed"], ["all", "all"]]],
  ["rule", "Rule", "select", [["", "all"], ...RULES.map((rule) => [rule, words(rule)])]],
  ["account", "Account"], ["symbol", "Symbol"], ...OF_TIMES,
];

/** @param {import("./parts.js").ViewProps} props */
export function ComplianceView({ overview, place: { name, query }, seesAlerts }) {
  if (!seesAlerts) return html`<p class="empty whole">This view needs the role compliance. <a href="#/">Show the overview</a></p>`;
  const part = overview.postTrade.find((/** @type {any} */ each) => each.name === (name === "orders" ? "store" : "surveillance"));
  const isAway = !overview.postTrade.length && overview.processes.some((/** @type {any} */ each) => each.name === "posttrade");
  const problem = isAway ? "the post-trade process does not answer." : part?.problem && `the part “${part.name}” waits: ${part.problem}`;
  const warning = problem && html`<p class="trouble whole" role="alert">These values may be old, because ${problem}</p>`;
  if (!Object.hasOwn(TABS, name)) return html`<div class="view">${warning}<${Alert} key=${name} id=${name} /></div>`;
  return html`<div class="view">
    <div class="heading whole">
      <h2>Compliance</h2>
      <nav class="subviews" aria-label="Compliance">
        ${Object.entries(TABS).map(([tab, text]) => html`<a href=${addressOf("compliance", tab)} aria-current=${tab === name ? "page" : undefined}>${text}</a>`)}
      </nav>
    </div>
    ${warning}
    ${name === "rules" ? html`<${Rules} />` : name === "orders" ? html`<${StoredOrders} query=${query} />` : html`
      <${Filters} key=${queryText(query)} view="compliance" what="alerts" fields=${OF_ALERTS} query=${query} />
      <${Alerts} query=${only(query, [...OF_ALERTS.map(([key]) => key), "before"])} />
    `}
  </div>`;
}

/** The count beside the view's name. */
export function OpenAlerts() {
  const { value, problem } = useAnswer(`${ALERTS}?status=all&limit=1`, COUNT_MS);
  return !problem && value?.open > 0 && html`<b title="Open alerts">${countText(value.open)}<span class="hidden"> open alerts</span></b>`;
}

/**
 * Its rows wrap and differ in height, so all of them are drawn.
 * @param {{query: Record<string, string>}} props
 */
function Alerts({ query }) {
  const answer = useAnswer(`${ALERTS}${queryText(inZone(query))}`, 0);
  const { alerts = [], total, open, next } = answer.value ?? {};
  const foot = answer.value && html`
    ${alerts.length < total && `${alerts.length} of `}${countedText(total, "alert")}. Open in the whole exchange: ${countText(open)}.
    ${query.before && html`<a href=${addressOf("compliance", "", { ...query, before: "" })}>Newest alerts</a>`}
    ${next && html`<a href=${addressOf("compliance", "", { ...query, before: next })}>Older alerts</a>`}
  `;
  return html`
    <${Panel} title="Alerts" kind="whole tall" tools=${html`<${Refresh} answer=${answer} what="the alerts" />`} foot=${foot}>
      <${Trouble} answer=${answer} />
      ${alerts.length ? html`
        <table class="alerts">
          <caption class="hidden">Alerts, the newest first</caption>
          <thead><tr>${["Alert", zoned("Time"), "Symbol", "Accounts", "Finding", "Status"].map((head) => html`<th scope="col">${head}</th>`)}</tr></thead>
          <tbody>${alerts.map((/** @type {any} */ each) => html`
            <tr key=${each.id}>
              <td><a href=${addressOf("compliance", each.id)}><strong>${each.id}</strong></a></td>
              <td>${momentText(each.time_ns / 1e6)}</td>
              <td>${each.symbol || "cash"}</td>
              <td><${Accounts} names=${each.accounts} /></td>
              <td>${each.summary}</td>
              <td><${AlertStatus} alert=${each} />${each.closed && html` <small>by ${each.closed.by}</small>`}</td>
            </tr>
          `)}</tbody>
        </table>
      ` : answer.value && html`<p class="empty">${queryText(query) ? "No alert matches." : "No open alerts."}</p>`}
    <//>
  `;
}

function Rules() {
  const answer = useAnswer("/v1/compliance/settings", 0);
  if (!answer.value) return html`<${Trouble} answer=${answer} />`;
  const { parameters, related, omnibus } = answer.value;
  const groups = Object.entries(related).map(([group, names]) => [group, html`<${Accounts} names=${names} />`]);
  return html`
    <${Trouble} answer=${answer} />
    <${Panel} title="Related accounts" foot=${html`Each group is one party. <code>exchange compliance alerts relate</code> changes them.`}>
      ${groups.length ? html`<${Facts} facts=${groups} />` : html`<p class="empty">No accounts are declared as related.</p>`}
    <//>
    <${Panel} title="Omnibus accounts" foot=${html`Each of their clients is a party. <code>exchange compliance alerts omnibus</code> changes them.`}>
      ${omnibus.length ? html`<p class="finding"><${Accounts} names=${omnibus} /></p>` : html`<p class="empty">No account is declared as an omnibus account.</p>`}
    <//>
    ${Object.entries(parameters).map(([rule, values]) => html`<${Named} title=${rule} values=${values} />`)}
  `;
}
