/** The user's orders, fills, positions, statement, confirmations and fees. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { Confirmations, StatementBar } from "./confirmations.js";
import { once } from "./dialog.js";
import { FeeRates, feeText, hasFees, useFreshFees } from "./fees.js";
import { select, useLastPrice } from "./market.js";
import { countText, direction, moneyText, priceText } from "./numbers.js";
import { changeOrder, closePosition } from "./order-form.js";
import { TYPES, conditionWords, linkWords, priceWords } from "./order-terms.js";
import { cancelAll, cancelOrders, isOpen, isOurs, orders, reasonText, sideText } from "./orders.js";
import { PeriodBar, usePeriod } from "./period.js";
import { request } from "./requests.js";
import { mayTrade, store } from "./state.js";
import { Statement } from "./statement.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { focusTicket } from "./ticket.js";
import { shownTime, timeCell } from "./times.js";

/** @type {Record<string, string>} */
const STATUSES = {
  PENDING: "Pending", OPEN: "Open", PARTIALLY_FILLED: "Partly filled", FILLED: "Filled",
  CANCELLED: "Cancelled", EXPIRED: "Expired", REJECTED: "Rejected", UNKNOWN: "Closed, see trades",
};

/** @type {Record<string, string>} */
const SHORT_TIMES = { AT_THE_OPEN: "at the open", AT_THE_CLOSE: "at the close" };

/**
 * @typedef {import("./state.js").Order} Order
 * @typedef {import("./state.js").Fill} Fill
 * @typedef {import("./state.js").Holding} Holding
 */

/** A paper account cannot withdraw at all. @param {{texts: string[]}} props */
function Withheld({ texts }) {
  const [applies, setApplies] = useState(false);
  useEffect(() => void request("GET", "/v1/customer").then((found) => setApplies(!found.isPaper), () => setApplies(true)), []);
  return applies && texts.map((text) => html`<p class="withheld">Withdrawals: ${text}.</p>`);
}

export function Blotter() {
  const [tab, setTab] = useState("open");
  const open = useStore(store, (state) => state.openOrders);
  const all = useStore(store, (state) => state.allOrders);
  const fills = useStore(store, (state) => state.fills);
  const holdings = useStore(store, (state) => state.portfolio?.holdings);
  const withheld = useStore(store, (state) => state.portfolio?.withheld);
  const isCounted = useStore(store, (state) => state.status?.isCounted);
  const fees = useStore(store, (state) => state.fees);
  const tradingState = useStore(store, (state) => state.quotes[state.symbol]?.tradingState);
  const isDated = useStore(store, (state) => Boolean(state.dates.from || state.dates.to));
  usePeriod();
  // Rates change with the trading day, or at once, which the first fill with a fee reveals.
  useFreshFees([tradingState, Boolean(fills.rows[0]?.fee), tab === "fees" && holdings]);
  const positions = { rows: holdings ?? [], total: holdings?.length ?? null, hasMore: false, problem: "" };
  /** @type {[string, string, number | null][]} */
  const tabs = [
    ["open", "Open orders", open.total], ["fills", "Fills", fills.total],
    ["positions", "Positions", positions.total], ["all", "All orders", all.total],
  ];
  if (isCounted || tab === "statement") tabs.push(["statement", "Statement", 0]);
  if (isCounted || tab === "confirmations") tabs.push(["confirmations", "Settlement", 0]);
  if (hasFees(fees) || tab === "fees") tabs.push(["fees", "Fees", 0]);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const steps = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!steps) return;
    event.stopPropagation();
    const [next] = tabs[(tabs.findIndex(([name]) => name === tab) + steps + tabs.length) % tabs.length];
    setTab(next);
    document.getElementById(`tab-${next}`)?.focus();
  };
  const noPositions = isCounted === false ? "This exchange does not track balances or positions." : "No positions.";
  return html`
    <section class="panel blotter" aria-label="Orders and positions">
      <header>
        <div class="tabs" role="tablist" aria-label="Lists" onKeyDown=${onKeyDown}>
          ${tabs.map(([name, text, count]) => html`
            <button type="button" role="tab" id=${`tab-${name}`} aria-selected=${tab === name} aria-controls="list"
              tabindex=${tab === name ? 0 : -1} onClick=${() => setTab(name)}>${text} <b>${count === null ? "…" : count ? countText(count) : ""}${
                (name === "fills" ? fills : name === "all" ? all : null)?.isAtLeast && "+"}</b></button>
          `)}
        </div>
        <button type="button" class="cancel-all" disabled=${!mayTrade()} onClick=${cancelAll} title="Shift+X">Cancel all</button>
      </header>
      ${(tab === "fills" || tab === "all") && html`<${PeriodBar} key=${`period-${tab}`} list=${tab === "all" ? "orders" : "fills"} />`}
      ${tab === "statement" && html`<${StatementBar} />`}
      ${tab === "confirmations" ? html`<${Confirmations} />` : html`
        <div key=${tab} class="body scrolls" data-list=${tab} id="list" role="tabpanel" tabindex="0" aria-labelledby=${`tab-${tab}`}>
          ${tab === "open" && html`<${List} list=${open} view=${Orders} none="No open orders." />`}
          ${tab === "all" && html`<${List} list=${all} view=${AllOrders} none=${isDated ? "No orders on these dates." : "No orders yet."} load=${() => orders.all.loadMore()} />`}
          ${tab === "fills" && html`<${List} list=${fills} view=${Fills} none=${isDated ? "No fills on these dates." : "No fills yet."} load=${() => orders.fills.loadMore()} />`}
          ${tab === "positions" && html`<${List} list=${positions} view=${Positions} none=${noPositions} />`}
          ${tab === "positions" && Boolean(withheld?.length) && html`<${Withheld} texts=${withheld} />`}
          ${tab === "statement" && html`<${Statement} />`}
          ${tab === "fees" && fees && html`<${FeeRates} fees=${fees} />`}
        </div>
      `}
    </section>
  `;
}

/**
 * The rows of a list, and a line that says what is missing.
 * @param {{list: import("./state.js").List<any>, view: Function, none: string, load?: () => void}} props
 */
function List({ list: { rows, total, hasMore, problem, incomplete, isAtLeast }, view, none, load }) {
  const text = problem ? `The list is incomplete: ${problem}`
    : total === null ? "Loading …"
    : hasMore ? `The newest ${countText(rows.length)} of ${isAtLeast ? "these dates" : countText(total)}.`
    : rows.length ? "" : none;
  return html`
    ${rows.length > 0 && html`<${view} rows=${rows} />`}
    ${text && html`
      <p class="empty">${text} ${load && (problem || hasMore) && html`
        <button type="button" onClick=${load}>${problem ? "Try again" : "Show older"}</button>
      `}</p>
    `}
    ${incomplete && !hasMore && html`<p class="incomplete">Note: ${incomplete}.</p>`}
  `;
}

/** @param {string} side */
function sideCell(side) {
  return html`<span class=${side === "BUY" ? "up" : "down"}>${sideText(side)}</span>`;
}

/** @param {string} symbol */
function symbolCell(symbol) {
  return html`<button type="button" class="link" onClick=${() => select(symbol)}>${symbol}</button>`;
}

/** @param {{rows: Order[]}} props */
function AllOrders({ rows }) {
  return html`<${Orders} rows=${rows} isDated />`;
}

/**
 * A dated list keeps its times on a phone.
 * @param {{rows: Order[], isDated?: boolean}} props
 */
function Orders({ rows, isDated }) {
  return html`
    <${Table} caption="Orders, the newest first" rows=${rows} cells=${orderCells} keyOf=${(/** @type {Order} */ order) => order.orderId || order.clientOrderId}
      heads=${[isDated ? "Time" : "~Time", "Symbol", "Side", "~Type", "Quantity#", "~Filled#", "Price#", "~Average#", "~Status", "#"]} />
  `;
}

/** @param {Order} order */
function orderCells(order) {
  const name = `${sideText(order.side)} ${countText(order.quantity)} ${order.symbol}`;
  const stop = order.trailAmount ? `trails by ${priceText(order.trailAmount)}${order.terms.trailPercent ? " %" : ""}`
    : order.stopPrice && `stop ${priceText(order.stopPrice)}`;
  const price = order.type === "PEGGED" ? priceWords({ ...order, ...order.terms, price: null }).replace("best ", "")
    : [order.price && priceText(order.price), stop].filter(Boolean).join(", ");
  const { expireTime } = order.terms;
  const terms = [
    linkWords(order.link),
    expireTime ? `until ${shownTime(expireTime).slice(0, 16)}` : SHORT_TIMES[order.timeInForce] ?? order.timeInForce,
    order.type === "PEGGED" && order.price && `limit ${priceText(order.price)}`,
    ...conditionWords(order.terms),
  ].filter(Boolean).join(", ");
  const status = order.link?.held && isOpen(order) ? "Held"
    : order.triggered && isOpen(order) ? "Triggered" : STATUSES[order.status] ?? order.status;
  const waits = isOpen(order) && order.waitsFor && `waits for ${order.waitsFor}`;
  const change = () => {
    changeOrder(order);
    focusTicket("quantity");
  };
  return [
    timeCell(order.timestamp),
    symbolCell(order.symbol),
    sideCell(order.side),
    html`<span class="clipped" title=${terms}>${TYPES[order.type] ?? order.type} <small>${terms}</small></span>`,
    html`${order.filledQty > 0 && html`<small class="narrow">${countText(order.filledQty)} of </small>`}${countText(order.quantity)}`,
    html`<span class="filled"><i style=${{ width: `${(order.filledQty / order.quantity) * 100}%` }}></i><span>${countText(order.filledQty)}</span></span>`,
    html`<span class="prices">${price || "Market"}</span>`,
    priceText(order.avgPrice),
    html`${status}${waits && html`<small title=${waits}>: no ${order.side === "BUY" ? "offer" : "bid"} in its band</small>`}${order.status === "REJECTED" && html`<small>${reasonText(order.reason)}</small>`}`,
    isOurs(order) ? html`
      <span class="actions">
        <button type="button" aria-label=${`Change ${name}`} onClick=${once(change)}>Change</button>
        <button type="button" aria-label=${`Cancel ${name}`} onClick=${once(() => cancelOrders([order]))}>Cancel</button>
      </span>
      <small class="instead">${status}</small>`
      : isOpen(order) && order.session ? html`<small><span class="minor">entered over </span>${order.session}</small>`
      : html`<small class="narrow">${status}</small>`,
  ];
}

/** @param {{rows: Fill[]}} props */
function Fills({ rows }) {
  const showsFees = rows.some((fill) => fill.fee);
  const showsVenues = rows.some((fill) => fill.venue);
  /** @param {Fill} fill */
  const cells = (fill) => [
    timeCell(fill.timestamp), symbolCell(fill.symbol), sideCell(fill.side), countText(fill.quantity),
    priceText(fill.price), moneyText(fill.quantity * fill.price), ...(showsFees ? [feeText(fill.fee)] : []),
    ...(showsVenues ? [fill.venue || "here"] : []), fill.orderId,
  ];
  return html`
    <${Table} caption="Fills, the newest first" rows=${rows} cells=${cells} keyOf=${(/** @type {Fill} */ fill) => fill.sequence}
      heads=${["Time", "Symbol", "Side", "Quantity#", "Price#", "~Value#", ...(showsFees ? ["Fee#"] : []), ...(showsVenues ? ["Venue"] : []), "~Order"]} />
  `;
}

/** @param {{rows: Holding[]}} props */
export function Positions({ rows }) {
  /** @param {Holding} holding */
  const cells = (holding) => {
    const { symbol, quantity, avgPrice, mark } = holding;
    const result = quantity * (mark - avgPrice);
    const close = () => {
      closePosition(holding);
      focusTicket("send");
    };
    return [
      symbolCell(symbol),
      html`<span class=${quantity > 0 ? "up" : "down"}>${quantity > 0 ? "Long" : "Short"}</span>`,
      html`<span data-cost=${priceText(avgPrice)}>${countText(quantity).replace("-", "−")}</span>`,
      priceText(avgPrice),
      html`<${LastPrice} symbol=${symbol} />`,
      priceText(mark),
      moneyText(quantity * mark),
      html`<span class=${direction(result)}>${moneyText(result, true)}</span>`,
      mayTrade() && html`<span class="actions"><button type="button" aria-label=${`Close ${symbol}`} onClick=${once(close)}>Close</button></span>`,
    ];
  };
  return html`
    <${Table} caption="Positions, valued at the exchange's marks" rows=${rows} cells=${cells} keyOf=${(/** @type {Holding} */ each) => each.symbol}
      heads=${["Symbol", "~Side", "Quantity#", "~Average cost#", "~Last#", "~Mark#", "Value#", "Unrealized P&L#", "#"]} />
  `;
}

/** @param {{symbol: string}} props */
function LastPrice({ symbol }) {
  return priceText(useLastPrice(symbol));
}
