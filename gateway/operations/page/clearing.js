/**
 * Clearing: runs, fails and the daily comparison, obligations, breaks and the risk report. The lists
 * are read once and on request, so that no row moves under the pointer.
 */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText, countedText, exactText, moneyText, priceText } from "../../web/page/numbers.js";
import { Table } from "../../web/page/table.js";
import { ask } from "./actions.js";
import { addressOf, queryText } from "./address.js";
import { Figures, Panel, Party, Trouble, inPartition, useAnswer, words } from "./parts.js";
import { Filters, Refresh, only } from "./records.js";

const VAR_DAYS = 250;
const ACTION_MS = 40_000; // the answer waits for the ledger
const TABS = { "": "Settlement", obligations: "Obligations", fails: "Fails", breaks: "Breaks", risk: "Risk" };
const BUY_IN = {
  button: "Buy in", path: "/v1/clearing/buy-ins", lacks: "lacks", price: "Price paid",
  text: "The account gets shares that were bought outside the exchange, and pays for them. The shares go to the buyers who are waiting for them.",
};
const SELL_OUT = {
  button: "Sell out", path: "/v1/clearing/sell-outs", lacks: "cannot pay for", price: "Price received",
  text: "The shares were sold outside the exchange. Their sellers deliver them and get the proceeds, and the account bears the loss.",
};
const ZONES = { green: "", yellow: "auction", red: "halted" };

/**
 * @typedef {import("./parts.js").ViewProps} ViewProps
 * @typedef {import("./parts.js").Answer} Answer
 * @typedef {import("./records.js").Field} Field
 * @typedef {{query: Record<string, string>, mayAct: boolean}} TabProps
 */

/** @type {Field[]} */
const OF_POSITIONS = [["account", "Account"], ["symbol", "Symbol"]];
/** @type {Record<string, Field[]>} */
const FILTERS = {
  obligations: OF_POSITIONS,
  fails: OF_POSITIONS,
  breaks: [["source", "Source"], ["account", "Account"], ["owner", "Owner"]],
  risk: [["firm", "Firm"], ["account", "Account"]],
};
const COMPONENTS = new Map(Object.entries({ "": Settlement, obligations: Obligations, fails: Fails, breaks: Breaks, risk: Risk }));

/** @param {ViewProps} props */
export function ClearingView({ overview, place: { name, query }, mayAct }) {
  const Tab = COMPONENTS.get(name);
  const fields = Tab && FILTERS[name];
  const waiting = overview.postTrade.find((/** @type {any} */ part) => ["clearing", "store"].includes(part.name) && part.problem);
  return html`<div class="view">
    <div class="heading whole">
      <h2>Clearing</h2>
      <nav class="subviews" aria-label="Clearing">
        ${Object.entries(TABS).map(([tab, text]) => html`<a href=${addressOf("clearing", tab)} aria-current=${tab === name ? "page" : undefined}>${text}</a>`)}
      </nav>
    </div>
    ${waiting && html`<p class="trouble whole" role="alert">These values may be old, because “${inPartition(waiting, waiting.name)}” in the post-trade process is waiting: ${waiting.problem}</p>`}
    ${fields && html`<${Filters} key=${name + queryText(query)} view=${`clearing/${name}`} what=${name} fields=${fields} query=${query} />`}
    ${Tab === Settlement && overview.partitions ? overview.partitions.map((/** @type {any} */ each) => html`
      <div class="heading whole"><h2>Partition ${each.partition}</h2></div>
      <${Settlement} query=${{ partition: String(each.partition) }} mayAct=${mayAct} />
    `) : Tab
      ? html`<${Tab} query=${only(query, (fields ?? []).map(([key]) => key))} mayAct=${mayAct} />`
      : html`<p class="empty whole">Clearing has no view “${name}”.</p>`}
  </div>`;
}

/** @param {number} date YYYYMMDD, or 0 */
function dateText(date) {
  return date ? String(date).replace(/(\d{4})(\d\d)/, "$1-$2-") : "–";
}

/** @param {number | null} share */
function shareText(share) {
  return share === null ? "–" : `${(100 * share).toFixed(1)} %`;
}

/** @param {string} asset "" for cash @param {number} amount */
function amountText(asset, amount) {
  return asset ? countText(amount).replace("-", "−") : exactText(amount);
}

/** @param {string} name */
function account(name) {
  return html`<${Party} scope="account" name=${name} />`;
}

/**
 * A list of which the server sends the first rows, and their `total`.
 * @param {{title: string, answer: Answer, rows?: any[], total?: number, noun: string, verb: string, empty?: string, heads: string[],
 *   cells: (row: any) => unknown[], kind?: string, more?: any}} props verb: the one of `exchange clearing` that lists all
 */
function List({ title, answer, rows = [], total = answer.value?.total, noun, verb, empty = `No ${noun}s.`, heads, cells, kind = "whole", more }) {
  const count = total > rows.length
    ? html`The first ${rows.length} of ${countedText(total, noun)}. <code>exchange clearing ${verb}</code> lists all.`
    : `${countedText(rows.length, noun)}.`;
  return html`
    <${Panel} title=${title} kind=${kind} tools=${html`<${Refresh} answer=${answer} what=${title} />`} foot=${rows.length > 0 && html`${count} ${more}`}>
      <${Trouble} answer=${answer} />
      ${rows.length ? html`<${Table} caption=${title} heads=${heads} rows=${rows} cells=${cells} />` : answer.value && html`<p class="empty">${empty}</p>`}
    <//>
  `;
}

/**
 * @param {number} date
 * @param {boolean} hasPartitions
 * @returns {import("./actions.js").Action}
 */
function settle(date, hasPartitions) {
  return {
    title: hasPartitions ? "Settle in all partitions" : "Settle",
    text: "Everything that is due on this date or earlier is netted, paid and delivered. This cannot be undone, and no later run can have an earlier date.",
    button: "Settle",
    path: "/v1/clearing/settlements",
    word: "SETTLE",
    answerMs: ACTION_MS,
    fields: [{ name: "date", label: "Settlement date", hint: "2030-01-31" }],
    first: { date: date ? dateText(date) : "" },
    body: (values) => values,
  };
}

/**
 * @param {any} fail a row of /v1/clearing/fails
 * @returns {import("./actions.js").Action}
 */
function closeOut({ account: name, symbol, quantity, lacking, under_way: underWay, price, since }) {
  const terms = quantity < 0 ? BUY_IN : SELL_OUT;
  const reference = `page-${crypto.getRandomValues(new Uint32Array(2)).join("-")}`; // a dialog books once
  return {
    title: `${terms.button} ${symbol} for ${name}`,
    text: terms.text,
    lines: [
      `${name} ${terms.lacks} ${countText(lacking)} ${symbol} since ${dateText(since)}`,
      ...(underWay ? [`Its own trades will close out ${countText(underWay)} of them`] : []),
      `They are marked at ${priceText(price)}`,
    ],
    button: terms.button,
    path: terms.path,
    answerMs: ACTION_MS,
    fields: [{ name: "quantity", label: "Shares", number: "count" }, { name: "price", label: terms.price, number: "amount", hint: priceText(price) }],
    first: { quantity: String(lacking - underWay) },
    body: (values) => ({ account: name, symbol, quantity: Number(values.quantity), price: values.price, reference }),
  };
}

/** @param {TabProps} props */
function Settlement({ query, mayAct }) {
  const answer = useAnswer(`/v1/clearing${queryText(query)}`, 0);
  const status = answer.value;
  if (!status) return html`<${Trouble} answer=${answer} />`;
  const { cycles, netting, comparison, runs, due } = status;
  const nextDate = status.next_date || due[0]?.date; // the ledger dates the trades of a day at its close
  const otherCycles = Object.keys(cycles).length - 1;
  /** @param {any} run */
  const runCells = (run) => [
    dateText(run.date), html`<span class=${`state ${run.stage === "done" ? "" : "auction"}`}>${run.stage === "done" ? "done" : "running"}</span>`,
    countText(run.trades), countText(run.netted), shareText(run.netting_saved), countText(run.delivered),
    html`<span class=${run.failed ? "down" : ""}>${countText(run.failed)}</span>`,
  ];
  return html`
    <${Figures} figures=${[
      ["Next settlement", dateText(nextDate), !nextDate ? "nothing is due" : status.next_date ? "" : "once today's trading has closed"],
      ["Cycle", `T+${cycles[""]}`, otherCycles ? `${countedText(otherCycles, "instrument")} on another cycle` : ""],
      ["Netting saved", shareText(netting.saved), netting.saved === null ? "" : `of ${countText(2 * netting.trades)} deliveries`],
      ["Open fails", countText(status.fails), "", status.fails > 0],
      ["Penalties", moneyText(status.penalties), "to collect"],
      ["Differences", comparison || status.differences ? countText(status.differences) : "–", comparison ? `on ${dateText(comparison.date)}` : "not compared yet", status.differences > 0],
    ]} />
    ${!status.is_started && html`<p class="empty whole">The ledger starts when the exchange first reports its balances and positions.</p>`}
    ${status.refused.map((/** @type {any} */ each) => html`<p class="trouble whole">The ledger has refused event ${each.event_seq}: ${each.refusal}</p>`)}
    <${Panel} title="Not yet netted" kind="third" tools=${mayAct && html`<button type="button" onClick=${() => ask(settle(status.next_date, Boolean(query.partition)))}>Settle</button>`}>
      ${due.length
        ? html`<${Table} caption="Not yet netted" heads=${["Due", "Trades#", "Instruments#"]} rows=${due}
            cells=${(/** @type {any} */ each) => [dateText(each.date), countText(each.trades), countText(each.instruments)]} />`
        : html`<p class="empty">No trade is waiting for settlement.</p>`}
    <//>
    <${Panel} title="Last runs" kind="two-thirds" tools=${html`<${Refresh} answer=${answer} what="the runs" />`}
      foot=${status.run_count > runs.length && `The last ${runs.length} of ${countedText(status.run_count, "run")}.`}>
      <${Trouble} answer=${answer} />
      ${runs.length
        ? html`<${Table} caption="Last runs" heads=${["Date", "~State", "Trades#", "~Deliveries#", "~Saved#", "Delivered#", "Failed#"]} rows=${runs} cells=${runCells} />`
        : html`<p class="empty">No settlement has run yet.</p>`}
    <//>
    ${status.fails > 0 && html`<${Fails} query=${query} mayAct=${mayAct} kind="whole" />`}
    ${status.debtors > 0 && html`<${Debts} query=${query} />`}
    <${Comparison} comparison=${comparison} query=${query} />
  `;
}

/** @param {{query: Record<string, string>}} props */
function Debts({ query }) {
  const answer = useAnswer(`/v1/clearing/debts${queryText(query)}`, 0);
  /** @param {any} each */
  const cells = (each) => [account(each.account), html`<span class="down">${exactText(each.amount)}</span>`, dateText(each.since), dateText(each.close_out_date)];
  return html`<${List} title="Debts" answer=${answer} rows=${answer.value?.debts} noun="debt" verb="debts --all" cells=${cells}
    heads=${["Account", "Not covered#", "~Since", "Close out by"]} more="A deposit of the amount ends the debt." />`;
}

/** @param {{comparison: any, query: Record<string, string>}} props */
function Comparison({ comparison, query }) {
  const answer = useAnswer(`/v1/clearing/differences${queryText(query)}`, 0);
  const empty = comparison
    ? `The ledger agrees with all ${countedText(comparison.accounts, "account")} as stated on ${dateText(comparison.date)}.`
    : "The ledger is compared with the accounts at each close.";
  /** @param {any} each */
  const cells = ({ account: name, asset, date, in_ledger: ours, stated }) => [
    account(name), asset || "cash", dateText(date), amountText(asset, ours), amountText(asset, stated), html`<span class="down">${amountText(asset, stated - ours)}</span>`,
  ];
  return html`<${List} title="Daily comparison" answer=${answer} rows=${answer.value?.differences} noun="difference" verb="check --json" empty=${empty}
    heads=${["Account", "Asset", "~Date", "~Ledger#", "~Exchange#", "Difference#"]} cells=${cells} />`;
}

/** @param {TabProps} props */
function Obligations({ query }) {
  const answer = useAnswer(`/v1/clearing/obligations${queryText(query)}`, 0);
  /** @param {any} each */
  const cells = (each) => [dateText(each.date), html`<strong>${each.symbol}</strong>`, account(each.account), amountText(each.symbol, each.quantity), exactText(each.amount)];
  return html`<${List} title="Obligations" kind="whole tall" answer=${answer} rows=${answer.value?.obligations} noun="obligation" verb="obligations --all"
    heads=${["Due", "Symbol", "Account", "Shares#", "Money#"]} cells=${cells} more="The account receives positive amounts and delivers negative ones." />`;
}

/** @param {TabProps & {kind?: string}} props */
function Fails({ query, mayAct, kind = "whole tall" }) {
  const answer = useAnswer(`/v1/clearing/fails${queryText(query)}`, 0);
  /** @param {any} each */
  const cells = (each) => [
    html`<strong>${each.symbol}</strong>`, account(each.account), `to ${each.quantity < 0 ? "deliver" : "receive"}`, countText(Math.abs(each.quantity)),
    each.lacking ? html`<span class="down">${countText(each.lacking)}</span>${each.under_way > 0 && html` <small>${countText(each.under_way)} under way</small>`}` : "waits", priceText(each.price), countText(each.age), dateText(each.close_out_date),
    ...(mayAct ? [each.close_out_date > 0 && html`
      <button type="button" onClick=${() => ask(closeOut(each))}>${(each.quantity < 0 ? BUY_IN : SELL_OUT).button}<span class="hidden"> ${each.symbol} for ${each.account}</span></button>
    `] : []),
  ];
  return html`<${List} title="Fails" kind=${kind} answer=${answer} rows=${answer.value?.fails} noun="fail" verb="fails --all" cells=${cells}
    heads=${["Symbol", "Account", "~Side", "Shares#", "Lacking#", "~Mark#", "~Age#", "~Close out by", ...(mayAct ? ["#"] : [])]} />`;
}

/** A statement may have a fraction of a share. @param {any} each @param {any} whole */
function withFraction(each, whole) {
  if (!each.fraction) return amountText(each.asset, whole);
  return (Number(whole) + Number(each.fraction)).toLocaleString("en-US", { maximumFractionDigits: 9 });
}

/** @param {TabProps} props */
function Breaks({ query }) {
  const answer = useAnswer(`/v1/clearing/breaks${queryText(query)}`, 0);
  const { breaks, sources = [] } = answer.value ?? {};
  /** @param {any} each */
  const cells = (each) => [
    each.source, each.account, html`<strong>${each.asset || "cash"}</strong>`, amountText(each.asset, each.ours), withFraction(each, each.theirs),
    html`<span class="down">${withFraction(each, each.difference)}</span>`, words(each.reason), countText(each.age), each.owner,
    html`<span class="note" title=${each.note}>${each.note}</span>`,
  ];
  return html`
    ${sources.length > 0 && html`
      <${Panel} title="Latest statements" kind="whole">
        <${Table} caption="Latest statements" heads=${["Source", "Date", "~File", "Agree#", "Open#"]} rows=${sources}
          cells=${(/** @type {any} */ each) => [each.source, each.date, each.file, countText(each.matched), countText(each.open)]} />
      <//>
    `}
    <${List} title="Open breaks" kind="whole tall" answer=${answer} rows=${breaks} noun="break" verb="breaks --all" cells=${cells} more="The age is in settlement days."
      empty=${sources.length ? "No open breaks." : "No statement has been reconciled yet: see exchange clearing reconcile --help."}
      heads=${["~Source", "Account", "Asset", "~Ours#", "~Theirs#", "Difference#", "~Reason", "Age#", "~Owner", "~Note"]} />
  `;
}

/** @param {TabProps} props */
function Risk({ query }) {
  return ["firm", "sector", "account"].map((by) => html`<${Portfolios} by=${by} query=${query} />`);
}

/** @param {{by: string, query: Record<string, string>}} props */
function Portfolios({ by, query }) {
  const answer = useAnswer(`/v1/clearing/risk${queryText({ ...query, by })}`, 0);
  const { portfolios, date, history_days: days } = answer.value ?? {};
  /** @param {number | null} amount */
  const money = (amount) => (amount === null ? "–" : moneyText(amount));
  /** @param {any} each */
  const cells = (each) => [
    by === "sector" || !each.name ? each.name || "(none)" : html`<${Party} scope=${by} name=${each.name} />`,
    money(each.equity), money(each.long), money(each.short), money(each.net), money(each.gross),
    each.var === null
      ? html`<span class="muted" title=${`Too few returns: ${each.without_history.slice(0, 10).join(", ")}`}>${each.history_days} of ${VAR_DAYS} days</span>`
      : html`<strong>${moneyText(each.var)}</strong>`,
    (each.stress_loss ?? null) === null ? "–" : html`<strong>${moneyText(each.estimate)}</strong> <span class="muted">${each.basis === "stress" ? "stress" : "VaR + stress"}</span>`,
    each.backtest_days ? `${each.exceedances} in ${countedText(each.backtest_days, "day")}` : "–",
    each.zone ? html`<span class=${`state ${ZONES[/** @type {keyof typeof ZONES} */ (each.zone)]}`}>${each.zone}</span>` : "–",
  ];
  const more = `At the close of ${dateText(date)}, the largest first.${days < VAR_DAYS ? ` A VaR needs the returns of ${VAR_DAYS} trading days. The estimate counts newer instruments with a stress loss.` : ""}`;
  return html`<${List} title=${`Risk by ${by}`} answer=${answer} rows=${portfolios} noun=${by} verb="risk --all" cells=${cells} more=${more}
    empty=${date ? `No position at the close of ${dateText(date)}.` : "No trading day has ended yet."}
    heads=${[`${by[0].toUpperCase()}${by.slice(1)}`, "~Equity#", "~Long#", "~Short#", "~Net#", "Gross#", "VaR 99 %, 1 day#", "Estimate#", "~Exceeded#", "~Zone"]} />`;
}
