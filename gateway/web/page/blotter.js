/** The user's orders, fills and positions. */

import { html, useState } from "./vendor/preact-htm.js";
import { countText, direction, moneyText, priceText, timeText } from "./numbers.js";
import { useStore } from "./store.js";
import {
  cancelAll, cancelOrder, changeOrder, isOpen, mayTrade, openTicket, reasonText, select, sideText, store,
} from "./trading.js";

const STATUSES = {
  PENDING: "Pending", OPEN: "Open", PARTIALLY_FILLED: "Partly filled", FILLED: "Filled",
  CANCELLED: "Cancelled", EXPIRED: "Expired", REJECTED: "Rejected",
};
const TYPES = { LIMIT: "Limit", MARKET: "Market", STOP: "Stop", STOP_LIMIT: "Stop limit" };
const ROWS = 200;

/** @typedef {import("./trading.js").Order} Order */

export function Blotter() {
  const [tab, setTab] = useState("open");
  const orders = useStore(store, (state) => state.orders);
  const trades = useStore(store, (state) => state.trades);
  const holdings = useStore(store, (state) => state.portfolio?.holdings);
  const sorted = Object.values(orders).sort((a, b) => Number(b.orderId) - Number(a.orderId));
  const open = sorted.filter(isOpen);
  const tabs = [
    ["open", "Open orders", open.length], ["fills", "Fills", trades.length],
    ["positions", "Positions", holdings?.length ?? 0], ["all", "All orders", sorted.length],
  ];
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const steps = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!steps) return;
    event.stopPropagation();
    const next = tabs[(tabs.findIndex(([name]) => name === tab) + steps + tabs.length) % tabs.length][0];
    setTab(String(next));
    document.getElementById(`tab-${next}`)?.focus();
  };
  return html`
    <section class="panel blotter" aria-label="Orders and positions">
      <header>
        <div class="tabs" role="tablist" aria-label="Lists" onKeyDown=${onKeyDown}>
          ${tabs.map(([name, text, count]) => html`
            <button type="button" role="tab" id=${`tab-${name}`} aria-selected=${tab === name} aria-controls="list"
              tabindex=${tab === name ? 0 : -1} onClick=${() => setTab(String(name))}>${text} <b>${count || ""}</b></button>
          `)}
        </div>
        <button type="button" class="cancel-all" disabled=${!mayTrade()} onClick=${cancelAll} title="Shift+X">Cancel all</button>
      </header>
      <div class="body scrolls" id="list" role="tabpanel" aria-labelledby=${`tab-${tab}`}>
        ${tab === "open" && html`<${Orders} orders=${open} none="No open orders." />`}
        ${tab === "all" && html`<${Orders} orders=${sorted.slice(0, ROWS)} none="No orders yet." />`}
        ${tab === "fills" && html`<${Fills} trades=${trades.slice(0, ROWS)} />`}
        ${tab === "positions" && html`<${Positions} holdings=${holdings ?? []} />`}
      </div>
    </section>
  `;
}

/**
 * The head of a table. Names of numbers end with #, and those that a phone has no room for start
 * with ~.
 * @param {{names: string[]}} props
 */
function Head({ names }) {
  return html`<thead><tr>${names.map((name) => html`
    <th scope="col" class=${`${name.endsWith("#") ? "number" : ""} ${name.startsWith("~") ? "minor" : ""}`}>
      ${name.replace(/[~#]/g, "") || html`<span class="hidden">Actions</span>`}</th>
  `)}</tr></thead>`;
}

/** @param {{side: string}} props */
function Side({ side }) {
  return html`<span class=${side === "BUY" ? "up" : "down"}>${sideText(side)}</span>`;
}

/** @param {{orders: Order[], none: string}} props */
function Orders({ orders, none }) {
  if (!orders.length) return html`<p class="empty">${none}</p>`;
  return html`
    <table>
      <caption class="hidden">Orders, the newest first</caption>
      <${Head} names=${["~Time", "Symbol", "Side", "~Type", "Quantity#", "Filled#", "Price#", "~Average#", "~Status", ""]} />
      <tbody>${orders.map((order) => html`<${OrderRow} key=${order.orderId} order=${order} />`)}</tbody>
    </table>
  `;
}

/** @param {{order: Order}} props */
function OrderRow({ order }) {
  const isOurs = isOpen(order) && mayTrade() && !order.session;
  const name = `${sideText(order.side)} ${countText(order.quantity)} ${order.symbol}`;
  const price = order.price === null && order.stopPrice === null ? "Market"
    : [order.price, order.stopPrice && `stop ${priceText(order.stopPrice)}`].filter(Boolean)
      .map((each) => (typeof each === "number" ? priceText(each) : each)).join(", ");
  return html`
    <tr>
      <td class="minor">${timeText(order.timestamp)}</td>
      <td><button type="button" class="link" onClick=${() => select(order.symbol)}>${order.symbol}</button></td>
      <td><${Side} side=${order.side} /></td>
      <td class="minor">${TYPES[/** @type {keyof typeof TYPES} */ (order.type)] ?? order.type} <small>${order.timeInForce}</small></td>
      <td class="number">${countText(order.quantity)}</td>
      <td class="number filled"><i style=${{ width: `${(order.filledQty / order.quantity) * 100}%` }}></i><span>${countText(order.filledQty)}</span></td>
      <td class="number">${price}</td>
      <td class="number minor">${priceText(order.avgPrice)}</td>
      <td class="minor">${STATUSES[/** @type {keyof typeof STATUSES} */ (order.status)] ?? order.status}${order.status === "REJECTED" && html`<small>${reasonText(order.reason)}</small>`}</td>
      <td class="actions">
        ${isOurs && html`
          <button type="button" aria-label=${`Change ${name}`} onClick=${() => changeOrder(order)}>Change</button>
          <button type="button" aria-label=${`Cancel ${name}`} onClick=${() => cancelOrder(order)}>Cancel</button>
        `}
        ${isOpen(order) && order.session && html`<small>entered over ${order.session}</small>`}
      </td>
    </tr>
  `;
}

/** @param {{trades: import("./trading.js").Trade[]}} props */
function Fills({ trades }) {
  if (!trades.length) return html`<p class="empty">No fills yet.</p>`;
  return html`
    <table>
      <caption class="hidden">Fills, the newest first</caption>
      <${Head} names=${["Time", "Symbol", "Side", "Quantity#", "Price#", "~Value#", "~Order"]} />
      <tbody>
        ${trades.map((trade) => html`
          <tr key=${trade.sequence}>
            <td>${timeText(trade.timestamp)}</td><td>${trade.symbol}</td><td><${Side} side=${trade.side} /></td>
            <td class="number">${countText(trade.quantity)}</td><td class="number">${priceText(trade.price)}</td>
            <td class="number minor">${moneyText(trade.quantity * trade.price)}</td><td class="minor">${trade.orderId}</td>
          </tr>
        `)}
      </tbody>
    </table>
  `;
}

/** @param {{holdings: import("./trading.js").Holding[]}} props */
function Positions({ holdings }) {
  if (!holdings.length) return html`<p class="empty">No positions.</p>`;
  return html`
    <table>
      <caption class="hidden">Positions, valued at the last price</caption>
      <${Head} names=${["Symbol", "~Side", "Quantity#", "Average cost#", "~Last#", "~Value#", "Unrealized P&L#", ""]} />
      <tbody>${holdings.map((each) => html`<${Position} key=${each.symbol} holding=${each} />`)}</tbody>
    </table>
  `;
}

/** @param {{holding: import("./trading.js").Holding}} props */
function Position({ holding }) {
  const { symbol, quantity, avgPrice } = holding;
  const last = useStore(store, (state) => state.quotes[symbol]?.last ?? null);
  const profit = last === null ? null : quantity * (last - avgPrice);
  const close = () => {
    select(symbol);
    openTicket(quantity > 0 ? "SELL" : "BUY", { quantity: Math.abs(quantity), type: "MARKET" });
    document.getElementById("ticket-send")?.focus();
  };
  return html`
    <tr>
      <td><button type="button" class="link" onClick=${() => select(symbol)}>${symbol}</button></td>
      <td class=${`minor ${quantity > 0 ? "up" : "down"}`}>${quantity > 0 ? "Long" : "Short"}</td>
      <td class="number">${countText(quantity).replace("-", "−")}</td>
      <td class="number">${priceText(avgPrice)}</td>
      <td class="number minor">${priceText(last)}</td>
      <td class="number minor">${last === null ? "–" : moneyText(quantity * last)}</td>
      <td class=${`number ${direction(profit)}`}>${moneyText(profit, true)}</td>
      <td class="actions">${mayTrade() && html`<button type="button" aria-label=${`Close ${symbol}`} onClick=${close}>Close</button>`}</td>
    </tr>
  `;
}
