/** Accounts and sessions: their lists, and the view of one of them. */

import { html, useEffect, useState } from "../../web/page/vendor/preact-htm.js";
import { LIMIT_TABLE } from "../../web/page/limits.js";
import { countText, countedText, direction, dueText, moneyText, priceText } from "../../web/page/numbers.js";
import { Table } from "../../web/page/table.js";
import { namedTime } from "../../web/page/times.js";
import { DEPOSIT, LIMITS, RESET_FACTOR, ask, reinstate, stop } from "./actions.js";
import { addressOf, queryText } from "./address.js";
import { Kyc, KycState } from "./compliance-case.js";
import { Facts, Figures, Find, Heading, POLL_MS, Panel, Partition, Party, Status, Trouble, countOf, useAnswer, words } from "./parts.js";
import { OpenOrders, Trades } from "./records.js";

const ACCOUNTS_PER_PAGE = 100; // oms/queries/accounts.py has the same
const POLLED_ACCOUNTS_MAX = 20_000; // a search visits every account, so it is not repeated among more
const UNITS = Object.fromEntries(LIMIT_TABLE.map(({ name, unit }) => [name, unit]));

/** @typedef {import("./parts.js").ViewProps} ViewProps */

/** @param {ViewProps} props */
export function Accounts(props) {
  return props.place.name ? html`<${Account} key=${props.place.name} ...${props} />` : html`<${AccountList} ...${props} />`;
}

/** @param {ViewProps} props */
export function Sessions(props) {
  return props.place.name ? html`<${Session} key=${props.place.name} ...${props} />` : html`<${SessionList} ...${props} />`;
}

/** @param {number | undefined} units */
function result(units) {
  return html`<span class=${direction(units)}>${moneyText(units, true)}</span>`;
}

/** @param {ViewProps} props */
function AccountList({ overview: { limits }, mayAct, place }) {
  const find = place.query.find?.trim() ?? "";
  const first = Math.max(0, Math.floor(Number(place.query.first)) || 0);
  const [hasFew, setHasFew] = useState(false);
  const isPolled = !find || hasFew;
  const answer = useAnswer(`/v1/accounts?${new URLSearchParams({ find, first: String(first) })}`, isPolled ? POLL_MS : 0, "accounts");
  const { accounts = [], found, total, is_counted: isCounted } = answer.value ?? {};
  useEffect(() => setHasFew(total <= POLLED_ACCOUNTS_MAX), [total]);
  /** @param {any} each */
  const cells = (each) => [
    html`<${Party} scope="account" name=${each.account} />`, html`<${Party} scope="firm" name=${each.firm} />`,
    html`<${Status} status=${each.status} hasCall=${each.has_call} /> <${KycState} state=${each.kyc} />`,
    ...(isCounted ? [each.type, moneyText(each.cash), moneyText(each.equity), result(each.day_result), countText(each.orders)] : []),
  ];
  const tools = html`
    <${Find} label="Find an account or firm" />
    ${mayAct && html`<button type="button" onClick=${() => ask(RESET_FACTOR)}>Reset 2FA</button>`}
    ${mayAct && isCounted && html`
      <button type="button" onClick=${() => ask(LIMITS)}>Limits</button>
      <button type="button" onClick=${() => ask(DEPOSIT)}>Deposit</button>
    `}
  `;
  const foot = answer.value && html`
    ${countOf({ shown: found, found, total }, "account")}
    ${accounts.length < found && accounts.length > 0 && ` These are ${countText(first + 1)} to ${countText(first + accounts.length)}.`}
    ${!isPolled && total > POLLED_ACCOUNTS_MAX && (answer.isLoading ? " Searching …" : ` The values are of ${namedTime(answer.timeMs)}.`)}
    ${!isCounted && " This exchange does not track balances or positions."}
    ${first > 0 && html`<a href=${addressOf("accounts", "", { find, first: Math.max(0, first - ACCOUNTS_PER_PAGE) })}>Previous page</a>`}
    ${first + accounts.length < found && html`<a href=${addressOf("accounts", "", { find, first: first + accounts.length })}>Next page</a>`}
  `;
  return html`<div class="view">
    <${NearLimits} ...${limits} />
    <${Panel} title="Accounts" kind="whole tall" tools=${tools} foot=${foot}>
      <${Trouble} answer=${answer} />
      <${Table} caption="Accounts" heads=${["Account", "~Firm", "Status", ...(isCounted ? ["~Type", "~Cash#", "Equity#", "Daily P&L#", "~Orders today#"] : [])]}
        rows=${accounts} cells=${cells} keyOf=${(/** @type {any} */ each) => each.account} />
    <//>
  </div>`;
}

/** @param {{near?: any[], hasMore?: boolean}} props */
export function NearLimits({ near, hasMore }) {
  if (!near?.length) return null;
  return html`
    <${Panel} title="Near their limits" kind="whole marked" foot=${hasMore && `More than these ${near.length} may be near a limit.`}>
      <${Table} caption="Firms and accounts that have used most of a limit" heads=${["~Who", "Name", "Limit", "Used#", "~Of#", "%#"]}
        rows=${near} cells=${(/** @type {any} */ each) => [
          each.scope, html`<${Party} scope=${each.scope} name=${each.name} /><${Partition} row=${each} />`, words(each.limit), each.used, each.most,
          html`<span class=${each.usedPercent >= 100 ? "down" : "own-text"}>${each.usedPercent.toFixed(0)}</span>`,
        ]} />
    <//>
  `;
}

/**
 * The kill switch for an account or a session, and its end.
 * @param {{scope: string, name: string, stopped: any[] | null}} props
 */
function Switches({ scope, name, stopped }) {
  const own = (stopped ?? []).filter((each) => each.scope === scope && each.name === name && !each.symbol);
  return html`
    ${own.map((each) => html`<button type="button" onClick=${() => ask(reinstate(each))}>Reinstate${each.set_by && " for the firm"}</button>`)}
    <button type="button" class="danger" onClick=${() => ask(stop(scope, name))}>Stop ${scope}</button>
  `;
}

/** @param {ViewProps} props */
function Account({ overview, mayAct, seesAlerts, place: { name, query } }) {
  const path = `/v1/accounts/${encodeURIComponent(name)}`;
  const answer = useAnswer(path, POLL_MS);
  const account = answer.value;
  const isCounted = account && "cash" in account;
  const state = account && html`<${Status} status=${account.status} hasCall=${account.has_call} />${!seesAlerts && html`<${KycState} state=${account.kyc} />`}<span class="muted">of firm <${Party} scope="firm" name=${account.firm} /></span>`;
  return html`<div class="view">
    <${Heading} list="accounts" listName="Accounts" title=${name} state=${state}>
      ${mayAct && isCounted && html`
        <button type="button" onClick=${() => ask({ ...LIMITS, first: { name } })}>Limits</button>
        <button type="button" onClick=${() => ask({ ...DEPOSIT, first: { account: name } })}>Deposit</button>
      `}
      ${seesAlerts && account && html`<a href=${addressOf("compliance", "", { status: "all", account: name })}>Alerts</a><${Kyc} name=${name} />`}
      ${mayAct && account && html`<${Switches} scope="account" name=${name} stopped=${overview.stopped} />`}
    <//>
    <${Trouble} answer=${answer} />
    ${isCounted && html`
      <${Figures} figures=${[
        ["Equity", moneyText(account.equity), `${account.type} account`],
        ["Cash", moneyText(account.cash), account.payouts === "blocked" ? "payouts are blocked" : `${moneyText(account.withdrawable)} withdrawable`],
        ["Buying power", account.buying_power < 0 ? "no limit" : moneyText(account.buying_power), `margin ${dueText(account.margin)}`, account.has_call],
        ["Daily P&L", moneyText(account.day_result, true), `${moneyText(account.unrealized, true)} unrealized P&L`],
        ["Bought and sold", moneyText(account.gross_value), "today, with open orders"],
        ["Orders", countText(account.orders), "today"],
      ]} />
      ${account.own_rates?.length > 0 && html`<p class="muted whole">
        Margin rates of its own: initial ${account.initial_bps / 100} %, maintenance ${account.maintenance_bps / 100} %, short ${account.short_bps / 100} %, minimum equity ${moneyText(account.min_equity)}.
      </p>`}
      <${Positions} path=${path} name=${name} first=${Math.max(0, Math.floor(Number(query.first)) || 0)} />
      <${Limits} path=${path} />
    `}
    ${account && !isCounted && html`<p class="empty whole">This exchange does not track balances or positions.</p>`}
    ${account && html`
      <${AccountSessions} path=${path} />
      <${OpenOrders} query=${{ account: name }} />
      <${Trades} query=${{ account: name }} mayAct=${mayAct} />
    `}
  </div>`;
}

/** @param {{path: string, name: string, first: number}} props */
function Positions({ path, name, first }) {
  const answer = useAnswer(`${path}/positions${queryText({ first })}`, POLL_MS);
  const { positions = [], total = 0 } = answer.value ?? {};
  const end = first + positions.length;
  const foot = positions.length < total && html`
    ${countText(first + 1)} to ${countText(end)} of ${countedText(total, "position")}.
    <a href=${addressOf("accounts", name, { first: end < total && end })}>${end < total ? "Next page" : "First page"}</a>
  `;
  return html`
    <${Panel} title="Positions" kind="whole" foot=${foot}>
      <${Trouble} answer=${answer} />
      ${answer.value && !total ? html`<p class="empty">No position.</p>` : html`
        <${Table} caption="Positions" heads=${["Symbol", "Shares#", "~Average cost#", "~Mark#", "Value#", "Unrealized#", "~Realized#", "~Open buys#", "~Open sales#"]}
          rows=${positions} keyOf=${(/** @type {any} */ each) => each.symbol} cells=${(/** @type {any} */ each) => [
            html`<strong>${each.symbol}</strong>`, countText(each.quantity).replace("-", "−"), each.quantity ? priceText(each.average_cost) : "–", priceText(each.mark),
            moneyText(each.value), result(each.unrealized), result(each.realized), countText(each.open_buys), countText(each.open_sales),
          ]} />
      `}
    <//>
  `;
}

/** @param {{path: string}} props */
function Limits({ path }) {
  const answer = useAnswer(`${path}/limits`, POLL_MS);
  const { limits = {}, used, set_by: setBy } = answer.value ?? {};
  /** @param {[string, number]} entry */
  const cells = ([name, most]) => {
    const text = (/** @type {number} */ value) => (UNITS[name] === "bps" ? `${value / 100} %` : UNITS[name] === "money" ? moneyText(value) : countText(value));
    const use = used[name.replace(/^max_/, "")];
    return [words(name.replace(/_bps$/, "")), Object.keys(setBy).filter((setter) => setBy[setter][name] === most).join(", "), use == null ? "–" : text(use), text(most)];
  };
  return html`
    <${Panel} title="Limits">
      <${Trouble} answer=${answer} />
      ${Object.keys(limits).length
        ? html`<${Table} caption="Limits" heads=${["Limit", "~Set by", "Used#", "Of#"]} rows=${Object.entries(limits)} cells=${cells} />`
        : answer.value && html`<p class="empty">The account has no limit of its own. Those of its firm apply.</p>`}
    <//>
  `;
}

/** @param {{path: string}} props */
function AccountSessions({ path }) {
  const answer = useAnswer(`${path}/sessions`, POLL_MS);
  const { sessions = [], total = 0 } = answer.value ?? {};
  return html`
    <${Panel} title="Sessions" foot=${sessions.length < total && `The first ${countText(sessions.length)} of ${countedText(total, "session")}.`}>
      <${Trouble} answer=${answer} />
      <${Table} caption="Sessions" heads=${["Session", "Status", "Open at", "Open orders#"]} rows=${sessions} cells=${(/** @type {any} */ each) => [
        html`<${Party} scope="session" name=${each.session} />`, html`<${Status} status=${each.is_removed ? "REMOVED" : each.status} />`,
        each.is_open ? each.gateway_id : "–", countText(each.open_orders),
      ]} />
    <//>
  `;
}

/** @param {ViewProps} props */
function SessionList({ overview: { sessions, gateways }, mayAct }) {
  const silent = gateways.filter((/** @type {any} */ each) => each.sessions === null).map((/** @type {any} */ each) => each.name);
  const foot = html`
    ${countOf({ ...sessions, shown: sessions.rows.length }, "session")}
    ${silent.length > 0 && html` <span class="down">Those of ${silent.join(", ")} are missing: no answer.</span>`}
  `;
  return html`<div class="view">
    <${Panel} title="Sessions" kind="whole tall" tools=${html`<${Find} label="Find a session" />`} foot=${foot}>
      <${Table} caption="Sessions" heads=${["Session", "~Gateway", "~Account", "State", "~Address", "~Unanswered#", ...(mayAct ? ["Action#"] : [])]}
        rows=${sessions.rows} keyOf=${(/** @type {any} */ each) => `${each.gateway} ${each.session}`}
        cells=${(/** @type {any} */ each) => [
          html`<${Party} scope="session" name=${each.session} />`, each.gateway, each.account ? html`<${Party} scope="account" name=${each.account} />` : "–",
          html`<span class=${each.peer ? "connected" : "muted"}>${words(each.state)}</span>`, each.peer ?? "–", countText(each.unanswered),
          ...(mayAct ? [each.account && html`<button type="button" onClick=${() => ask(stop("session", each.session))}>Stop<span class="hidden"> ${each.session}</span></button>`] : []),
        ]} />
    <//>
  </div>`;
}

/** The facts that gateways report about a session, and their names. */
const AT_A_GATEWAY = {
  state: "State", peer: "Connected from", version: "Version", next_in: "Next incoming number", next_out: "Next outgoing number",
  unanswered: "Unanswered requests", backlog: "Backlog", holder: "Held by", last_rejection: "Last rejection", copies_of: "Copies of",
};

/** @param {ViewProps} props */
function Session({ overview, mayAct, place: { name } }) {
  const answer = useAnswer(`/v1/sessions/${encodeURIComponent(name)}`, POLL_MS);
  const session = answer.value;
  const trades = Boolean(session?.account);
  /** @param {unknown} value */
  const text = (value) => (typeof value === "number" ? countText(value) : Array.isArray(value) ? value.join(", ") : value || null);
  return html`<div class="view">
    <${Heading} list="sessions" listName="Sessions" title=${name} state=${trades && html`<${Status} status=${session.is_removed ? "REMOVED" : session.status} />`}>
      ${mayAct && trades && html`<${Switches} scope="session" name=${name} stopped=${overview.stopped} />`}
    <//>
    <${Trouble} answer=${answer} />
    ${trades && html`
      <${Panel} title="At the nodes"><${Facts} facts=${[
        ["Account", html`<${Party} scope="account" name=${session.account} />`],
        ["Further accounts", session.accounts?.[0] === "*" ? "all of the firm" : text(session.accounts)],
        ["Firm", html`<${Party} scope="firm" name=${session.firm} />`],
        ["Open at", session.is_open ? session.gateway_id : "no gateway"],
        ["Order entry", session.order_entry_enabled ? "enabled" : "disabled by the client"],
        ["Cancel on disconnect", session.cancel_on_disconnect ? "yes" : "no"],
        ["Open orders", countText(session.open_orders)],
      ]} /><//>
    `}
    ${session?.connections.map((/** @type {any} */ each) => html`
      <${Panel} title=${`At ${each.gateway}`}>
        <${Facts} facts=${Object.entries(AT_A_GATEWAY).map(([key, label]) => [label, key === "peer" ? each.peer ?? "not connected" : key === "state" ? each.state && words(each.state) : text(each[key])])} />
      <//>
    `)}
    ${trades && html`
      <${OpenOrders} query=${{ session: name }} />
      <${Trades} query=${{ session: name }} mayAct=${mayAct} />
    `}
  </div>`;
}
