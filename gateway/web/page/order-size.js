/** The shares of an order: for an amount of money, or for a part of what the account can trade. */

import { estimatedFee } from "./fees.js";
import { UNITS, priceText } from "./numbers.js";
import { fieldsOf } from "./order-terms.js";
import { typedAmount, typedCount, typedPrice } from "./typed-numbers.js";

/** @typedef {import("./state.js").State} State */

const BASIS_POINTS = 10_000;
const SUGGESTED_SHARES = [100, 50, 20, 10, 5, 2, 1];

/**
 * The text of the price field.
 * @param {State} state
 */
export function priceField({ ticket, quotes, symbol }) {
  if (ticket.price !== null) return ticket.price;
  const quote = quotes[symbol];
  const price = (ticket.side === "BUY" ? quote?.bid : quote?.ask) ?? quote?.last ?? null;
  return price === null ? "" : priceText(price);
}

/**
 * The limit in the ticket; null if it has none, or none that can be read.
 * @param {State} state
 */
export function limitOf(state) {
  const fields = fieldsOf(state.ticket);
  return fields.price ? typedPrice(priceField(state)).value : fields.peg ? typedPrice(state.ticket.pegLimit).value : null;
}

/**
 * The price at which the ticket's order is valued: its limit, its stop price, or the market's.
 * @param {State} state
 */
export function expectedPrice(state) {
  const { ticket, quotes, symbol } = state;
  const fields = fieldsOf(ticket);
  if (fields.price) return limitOf(state);
  if (fields.stopPrice) return typedPrice(ticket.stopPrice).value;
  return limitOf(state) ?? (ticket.side === "BUY" ? quotes[symbol]?.ask : quotes[symbol]?.bid) ?? quotes[symbol]?.last ?? null;
}

/**
 * Quantity and value that an order would trade at once in the displayed book.
 * @param {boolean} isBuy
 * @param {number} quantity
 * @param {number | null} limit
 * @param {import("./state.js").Book | null} book
 */
export function tradesNow(isBuy, quantity, limit, book) {
  let [left, value] = [quantity, 0];
  for (const level of (isBuy ? book?.asks : book?.bids) ?? []) {
    if (!left || (limit !== null && (isBuy ? level.price > limit : level.price < limit))) break;
    const taken = Math.min(left, level.quantity);
    left -= taken;
    value += taken * level.price;
  }
  return { quantity: quantity - left, value };
}

/**
 * The whole lots that an amount pays for; null without a price. A market order pays the prices of
 * the book one after the other.
 * @param {number} amount
 * @param {State} state
 */
export function sharesFor(amount, state) {
  const { ticket, book, instruments, symbol } = state;
  let price = expectedPrice(state);
  if (!price) return null;
  let shares = 0;
  if (ticket.type === "MARKET" && !ticket.timeInForce.startsWith("AT_THE")) {
    for (const level of (ticket.side === "BUY" ? book?.asks : book?.bids) ?? []) {
      price = level.price;
      if (level.quantity * price > amount) break;
      shares += level.quantity;
      amount -= level.quantity * price;
    }
  }
  return inLots(shares + amount / price, instruments.get(symbol)?.lot ?? 1);
}

/**
 * The shares of the ticket's order, as reviewed or as typed; null if they are not known.
 * @param {State} state
 * @returns {number | null}
 */
export function quantityOf(state) {
  const { review, byAmount, amount, quantity } = state.ticket;
  if (!byAmount) return typedCount(quantity).value;
  const typed = typedAmount(amount).value;
  return review?.body.quantity ?? (typed !== null && typed > 0 ? sharesFor(typed, state) : null);
}

/**
 * The most shares that the ticket's order can have, and the name of that bound; null: there is none.
 * @param {State} state
 */
export function capacityOf(state) {
  const { ticket, book, portfolio, status, fees, instruments, quotes, symbol } = state;
  const instrument = instruments.get(symbol);
  if (!status?.isCounted || !portfolio || !instrument) return null;
  const held = portfolio.holdings.find((each) => each.symbol === symbol)?.quantity ?? 0;
  const isBuy = ticket.side === "BUY";
  if (isBuy ? held < 0 && ticket.reduceOnly && fieldsOf(ticket).reduceOnly : !ticket.isShort) {
    return { of: "position", shares: Math.max(0, isBuy ? -held : held) };
  }
  const funds = portfolio.buyingPower ?? portfolio.cash; // a house account has no limit
  if (portfolio.buyingPower === null && funds <= 0) return null;
  // The exchange holds the highest price at which the order can trade, and the fee.
  const band = bandEdge(state);
  const buysNow = isBuy && ticket.type === "MARKET" && !ticket.timeInForce.startsWith("AT_THE") && quotes[symbol]?.tradingState === "TRADING";
  let offered = 0;
  const lastOffer = buysNow ? book?.asks.find((level) => level.price < band && (offered += level.quantity) * level.price >= funds) : undefined;
  const price = Math.max(limitOf(state) ?? lastOffer?.price ?? Math.max(band, expectedPrice(state) ?? 0), isBuy ? 0 : quotes[symbol]?.bid ?? 0);
  const plain = Math.floor(funds / price);
  const fee = fees && plain > 0 ? Math.max(0, estimatedFee(fees, "REMOVED", plain, plain * price)) : 0;
  return { of: portfolio.buyingPower === null ? "cash" : "buying power", shares: Math.max(0, inLots((funds - fee) / price, instrument.lot)) };
}

/**
 * The upper edge of the price band, at which the exchange counts an order without a limit; 0: unknown.
 * @param {State} state
 */
export function bandEdge({ instruments, quotes, symbol }) {
  const instrument = instruments.get(symbol);
  return instrument ? Math.ceil((quotes[symbol]?.last ?? instrument.reference) * (1 + instrument.bandBps / BASIS_POINTS)) : 0;
}

/**
 * The account's limit on the value of one order.
 * @param {State} state
 */
export function valueLimit({ status }) {
  return Number(status?.maxOrderValue ?? Infinity) * UNITS;
}

/**
 * A round quantity that passes the buying power and the limits for one order at any price in the band.
 * @param {State} state
 */
export function suggestedShares(state) {
  const { instruments, symbol, portfolio, status } = state;
  const lot = instruments.get(symbol)?.lot;
  if (!lot || !status) return null;
  const funds = (status.isCounted ? portfolio?.buyingPower : null) ?? Infinity;
  const most = Math.min(Math.min(funds, valueLimit(state)) / bandEdge(state), status.maxOrderQuantity ?? Infinity);
  return Math.max(lot, inLots(SUGGESTED_SHARES.find((each) => each <= most) ?? 0, lot));
}

/**
 * @param {number} shares
 * @param {number} lot
 */
export function inLots(shares, lot) {
  return Math.floor(shares / lot) * lot;
}
