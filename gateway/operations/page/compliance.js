/**
 * Compliance: the list of alerts, and the settings of the rules. The list is read once and on request,
 * so that no row moves under the pointer.
 */

import { html, useEffect, useRef } from "../../web/page/vendor/preact-htm.js";
import { notify } from "../../web/page/notices.js";
import { countText, countedText } from "../../web/page/numbers.js";
import { Store, useStore } from "../../web/page/store.js";
import { momentText, zoned } from "../../web/page/times.js";
import { ask } from "./actions.js";
import { addressOf, queryText } from "./address.js";
import { Alert, AlertStatus, Named } from "./compliance-alert.js";
import { ALERTS, AT, Accounts, COLLEAGUE_MS, OUTCOMES, Reviews, exportList, outcomeText, relate } from "./compliance-case.js";
import { Notifications } from "./compliance-notifications.js";
import { StoredOrders } from "./compliance-orders.js";
import { Facts, Panel, Trouble, inPartition, useAnswer, words } from "./parts.js";
import { Filters, OF_TIMES, Refresh, inZone, only } from "./records.js";
import { reload, store } from "./state.js";

const NOBODY = "(nobody)";
/** The title and the component of each tab, by its address. @type {Record<string, [string, any]>} */
const TABS = {
  "": ["Alerts", AlertList], reviews: ["Reviews", Reviews], orders: ["Orders", StoredOrders], rules: ["Rules", Rules],
  notifications: ["Notifications", Notifications],
};

/** The alerts that have been raised since the list was read. */
const news = new Store({ count: 0 });

/** @param {import("./parts.js").ViewProps} props */
export function ComplianceView({ overview, place: { name, query }, seesAlerts }) {
  if (!seesAlerts) return html`<p class="empty whole">This view needs the role compliance. <a href="#/">Show the overview</a></p>`;
  const part = overview.postTrade.find((/** @type {any} */ each) => each.problem && each.name === (name === "orders" ? "store" : "surveillance"));
  const isAway = !overview.postTrade.length && overview.processes.some((/** @type {any} */ each) => each.name === "posttrade");
  const problem = isAway ? "the post-trade process does not answer." : part?.problem && `the part “${inPartition(part, part.name)}” waits: ${part.problem}`;
  const warning = problem && html`<p class="trouble whole" role="alert">These values may be old, because ${problem}</p>`;
  if (!Object.hasOwn(TABS, name)) return html`<div class="view">${warning}<${Alert} key=${name} id=${name} /></div>`;
  return html`<div class="view">
    <div class="heading whole">
      <h2>Compliance</h2>
      <nav class="subviews" aria-label="Compliance">
        ${Object.entries(TABS).map(([tab, [text]]) => html`<a href=${addressOf("compliance", tab)} aria-current=${tab === name ? "page" : undefined}>${text}</a>`)}
      </nav>
    </div>
    ${warning}
    <${TABS[name][1]} query=${query} />
  </div>`;
}

/** The count beside the view's name. It also announces new alerts, whichever view is open. */
export function OpenAlerts() {
  const { value, problem } = useAnswer(`${ALERTS}?status=all&limit=1`, COLLEAGUE_MS);
  const known = useRef(Infinity);
  useEffect(() => {
    if (!value) return;
    const count = value.total - known.current;
    known.current = value.total;
    if (count <= 0) return;
    notify("plain", `Surveillance has raised ${countedText(count, "new alert")}`);
    news.set({ count: news.state.count + count });
  }, [value?.total]);
  return !problem && value?.open > 0 && html`<b title="Open alerts">${countText(value.open)}<span class="hidden"> open alerts</span></b>`;
}

/** @param {{query: Record<string, string>}} props */
function AlertList({ query }) {
  const rules = Object.keys(useAnswer(`${AT}/settings`, 0).value?.parameters ?? {});
  const officers = useAnswer(`${AT}/officers`, 0).value?.officers ?? [];
  const me = store.state.user?.user ?? "";
  /** The address may name a value that the lists lack. @param {string[]} values */
  const distinct = (values) => [...new Set(values)].filter(Boolean);
  /** @type {import("./records.js").Field[]} */
  const fields = [
    ["status", "Status", "select", [["", "open"], ["closed", "closed"], ["all", "all"]]],
    ["owner", "Owner", "select", [["", "all"], ...distinct([me, NOBODY, ...officers, query.owner]).map((name) => [name, name === me ? `${me} (you)` : name])]],
    ["outcome", "Outcome", "select", [["", "all"], ...Object.keys(OUTCOMES).map((name) => [name, outcomeText(name)]), ["none", "none given"]]],
    ["rule", "Rule", "select", [["", "all"], ...distinct([...rules, query.rule]).map((rule) => [rule, words(rule)])]],
    ["account", "Account"], ["symbol", "Symbol"], ...OF_TIMES,
  ];
  const shown = query.outcome && !query.status ? { ...query, status: "closed" } : query;
  return html`
    <${Filters} key=${queryText(query)} view="compliance" what="alerts" fields=${fields} query=${shown} />
    <${Alerts} query=${only(query, [...fields.map(([key]) => key), "before"])} />
  `;
}

/**
 * Its rows wrap and differ in height, so all of them are drawn.
 * @param {{query: Record<string, string>}} props
 */
function Alerts({ query }) {
  const selection = { ...inZone(query), ...(query.owner === NOBODY && { owner: "", unowned: true }) };
  const answer = useAnswer(`${ALERTS}${queryText(selection)}`, 0);
  const newCount = useStore(news, (state) => state.count);
  useEffect(() => news.set({ count: 0 }), [answer.timeMs]);
  const { alerts = [], total, open, next } = answer.value ?? {};
  const foot = answer.value && html`
    ${alerts.length < total && `${alerts.length} of `}${countedText(total, "alert")}. Open in the whole exchange: ${countText(open)}.
    ${query.before && html`<a href=${addressOf("compliance", "", { ...query, before: "" })}>Newest alerts</a>`}
    ${next && html`<a href=${addressOf("compliance", "", { ...query, before: next })}>Older alerts</a>`}
  `;
  const filters = Object.fromEntries(Object.entries(selection).filter(([name, value]) => value && name !== "before"));
  const tools = html`
    ${newCount > 0 && html`<button type="button" class="primary" onClick=${reload}>Show ${countedText(newCount, "new alert")}</button>`}
    <${Refresh} answer=${answer} what="the alerts" />
    <button type="button" disabled=${!total} onClick=${() => ask(exportList(filters, total))}>Export</button>
  `;
  return html`
    <${Panel} title="Alerts" kind="whole tall" tools=${tools} foot=${foot}>
      <${Trouble} answer=${answer} />
      ${alerts.length ? html`
        <table class="alerts">
          <caption class="hidden">Alerts, the newest first</caption>
          <thead><tr>${["Alert", zoned("Time"), "Symbol", "Accounts", "Finding", "Owner", "Status"].map((head) => html`<th scope="col">${head}</th>`)}</tr></thead>
          <tbody>${alerts.map((/** @type {any} */ each) => html`
            <tr key=${each.id}>
              <td><a href=${addressOf("compliance", each.id)}><strong>${each.id}</strong></a></td>
              <td>${momentText(each.time_ns / 1e6)}</td>
              <td>${each.symbol || "–"}</td>
              <td><${Accounts} names=${each.accounts} /></td>
              <td>${each.summary}</td>
              <td>${each.owner ?? "–"}</td>
              <td><${AlertStatus} alert=${each} />${each.closed && html` <small>by ${each.closed.by}</small>`}</td>
            </tr>
          `)}</tbody>
        </table>
      ` : answer.value && html`<p class="empty">${queryText(query) ? "No alert matches." : "No open alerts."}</p>`}
    <//>
  `;
}

function Rules() {
  const answer = useAnswer(`${AT}/settings`, 0);
  if (!answer.value) return html`<${Trouble} answer=${answer} />`;
  const { parameters, related, omnibus } = answer.value;
  const groups = Object.entries(related).map(([group, names]) => [group, html`
    <span class="group"><span><${Accounts} names=${names} /></span><button type="button" onClick=${() => ask(relate(names, group))}>Change<span class="hidden"> ${group}</span></button></span>
  `]);
  return html`
    <${Trouble} answer=${answer} />
    <${Panel} title="Related accounts" tools=${html`<button type="button" onClick=${() => ask(relate([]))}>Relate accounts</button>`} foot="Each group is one party.">
      ${groups.length ? html`<${Facts} facts=${groups} />` : html`<p class="empty">No accounts are declared as related.</p>`}
    <//>
    <${Panel} title="Omnibus accounts" foot=${html`Each of their clients is a party. <code>exchange compliance alerts omnibus</code> changes them.`}>
      ${omnibus.length ? html`<p class="finding"><${Accounts} names=${omnibus} /></p>` : html`<p class="empty">No account is declared as an omnibus account.</p>`}
    <//>
    ${Object.entries(parameters).map(([rule, values]) => html`<${Named} title=${rule} values=${values} />`)}
  `;
}
