/** The lines below the fields of the ticket: what the order would do, and what the account has. */

import { html, useLayoutEffect } from "./vendor/preact-htm.js";
import { estimatedFee, feeText, hasFees } from "./fees.js";
import { countText, moneyText, priceText } from "./numbers.js";
import { suggestQuantity } from "./order-form.js";
import { bandEdge, expectedPrice, inLots, limitOf, quantityOf, tradesNow, valueLimit } from "./order-size.js";
import { fieldsOf } from "./order-terms.js";
import { rests } from "./orders.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { typedCount, typedOffset } from "./typed-numbers.js";

/**
 * The limit with which the ticket's order meets the book; null: any price; undefined: it meets none.
 * @param {import("./state.js").State} state
 */
function reachOf(state) {
  const { ticket, book } = state;
  const best = (ticket.side === "BUY" ? book?.asks : book?.bids)?.[0]?.price;
  if (ticket.type === "MARKET") return null;
  if (ticket.type === "MARKET_TO_LIMIT") return best;
  return ticket.type === "LIMIT" ? limitOf(state) ?? undefined : undefined; // a peg stays a tick away
}

/**
 * The price of what does not trade at once.
 * @param {import("./state.js").State} state
 */
function restPrice(state) {
  const { ticket, quotes, symbol } = state;
  const { bid, ask } = quotes[symbol] ?? {};
  if (ticket.type !== "PEGGED" || !bid || !ask) return expectedPrice(state);
  const isBuy = ticket.side === "BUY";
  const followed = ticket.peg === "MIDPOINT" ? (bid + ask) / 2 : (ticket.peg === "PRIMARY") === isBuy ? bid : ask;
  const price = followed + (typedOffset(ticket.pegOffset).value ?? 0);
  return (isBuy ? Math.min : Math.max)(price, limitOf(state) ?? price, isBuy ? ask : bid);
}

/** The cost of a new order, and how much of it would trade at once. */
export function Effect() {
  const state = useStore(store, (all) => all);
  const { ticket, book, quotes, symbol, portfolio, status, fees } = state;
  // Once for each instrument and new ticket, so the quantity does not move with the market.
  useLayoutEffect(suggestQuantity, [symbol, ticket.isSuggested, !quotes[symbol], !portfolio, !status]);
  const fields = fieldsOf(ticket);
  const isBuy = ticket.side === "BUY";
  const quantity = quantityOf(state) ?? 0;
  const waitsFor = fields.stopPrice || fields.trailAmount ? "the stop price"
    : ticket.timeInForce.startsWith("AT_THE") || quotes[symbol]?.tradingState === "AUCTION" ? "the auction" : "";
  const reach = waitsFor || quotes[symbol]?.tradingState !== "TRADING" ? undefined : reachOf(state);
  const possible = tradesNow(isBuy, reach === undefined ? 0 : quantity, reach ?? null, book);
  const isRefused = fields.postOnly && ticket.postOnly && possible.quantity > 0;
  const least = ticket.timeInForce === "FOK" || (fields.allOrNone && ticket.allOrNone) ? quantity
    : fields.minQuantity ? typedCount(ticket.minQuantity).value ?? 0 : 0;
  const now = isRefused || possible.quantity < least ? { quantity: 0, value: 0 } : possible;
  const rest = quantity - now.quantity;
  const waitMs = state.instruments.get(symbol)?.waitMs;
  const price = restPrice(state);
  const held = portfolio?.holdings.find((each) => each.symbol === symbol)?.quantity ?? 0;
  const fate = waitsFor ? `Waits for ${waitsFor}` : isRefused ? "Would trade, so it is not posted" : rests(ticket) ? "Then waits in the book" : "Not in the book";
  const isHidden = fields.peg || least > 0 || (fields.hidden && ticket.hidden);
  const later = waitsFor === "the auction" ? "AUCTION" : waitsFor || !rests(ticket) ? "REMOVED" : isHidden ? "ADDED_HIDDEN" : "ADDED";
  const fee = fees && hasFees(fees)
    ? estimatedFee(fees, "REMOVED", now.quantity, now.value) + estimatedFee(fees, later, rest, rest * (price ?? 0)) : null;
  return html`
    <dl class="effect">
      <div><dt>${waitMs ? `Can trade in ${countText(waitMs)} ms` : "Trades now"}</dt><dd>${countText(now.quantity)}${now.quantity ? html` <small>at ${priceText(Math.round(now.value / now.quantity))}</small>` : ""}</dd></div>
      <div><dt>${fate}</dt><dd>${countText(rest)}</dd></div>
      <div><dt>${isBuy ? "Cost" : "Proceeds"}</dt><dd>${quantity && (price || !rest) ? moneyText(now.value + rest * (price ?? 0)) : "–"}</dd></div>
      ${fee !== null && html`<div><dt>${fee < 0 ? "Rebate" : "Fee"}, about</dt><dd>${feeText(Math.abs(fee))}</dd></div>`}
      ${status?.isCounted && portfolio && html`
        <div class="apart"><dt>Position now</dt><dd>${countText(held).replace("-", "−")}</dd></div>
        <div><dt>Cash</dt><dd>${moneyText(portfolio.cash)}</dd></div>
        <div><dt>Buying power</dt><dd>${portfolio.buyingPower === null ? "no limit" : moneyText(portfolio.buyingPower && Math.floor(portfolio.buyingPower / 100) * 100)}</dd></div>
      `}
    </dl>
    ${limitNote(state, quantity)}
  `;
}

/**
 * Why the exchange will refuse an order whose cost may look small enough.
 * @param {import("./state.js").State} state
 * @param {number} quantity
 */
function limitNote(state, quantity) {
  const [limit, most, instrument] = [limitOf(state), valueLimit(state), state.instruments.get(state.symbol)];
  const price = limit ?? (fieldsOf(state.ticket).price ? 0 : Math.max(bandEdge(state), expectedPrice(state) ?? 0));
  if (!instrument || quantity * price <= most || (state.ticket.byAmount && limit === null)) return null;
  const band = ` Without a limit price, it counts at the top of the price band, ${instrument.bandBps / 100} % above the last price.`;
  return html`
    <p class="band-note">One order may be worth ${moneyText(most)}.${limit === null && band} That allows ${countText(inLots(most / price, instrument.lot))} shares.</p>
  `;
}

/**
 * The present state of the order that the ticket changes. It can trade meanwhile.
 * @param {{orderId: string}} props
 */
export function Changed({ orderId }) {
  const open = useStore(store, (state) => state.openOrders);
  const order = open.rows.find((each) => each.orderId === orderId);
  if (!order) return html`<p class="problem">This order is no longer open.</p>`;
  return html`
    <dl class="effect">
      <div><dt>Filled so far</dt><dd>${countText(order.filledQty)} of ${countText(order.quantity)}</dd></div>
    </dl>
    <p class="muted">The quantity includes filled shares. Terms that you do not edit stay.</p>
  `;
}
