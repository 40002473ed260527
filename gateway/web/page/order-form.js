/**
 * The steps of the ticket: editing, the review, and sending. The last step sends the request of the
 * review, whatever the market has done meanwhile.
 */

import { select } from "./market.js";
import { notify } from "./notices.js";
import { moneyText, priceText } from "./numbers.js";
import { Problem, requestOf } from "./order-request.js";
import { capacityOf, expectedPrice, inLots, priceField, quantityOf, suggestedShares } from "./order-size.js";
import { fieldsOf, timesOfType } from "./order-terms.js";
import { failureText, isOpen, orders } from "./orders.js";
import { newName } from "./requests.js";
import { EMPTY_TICKET, NO_CONDITIONS, lastingFields, mayTrade, store } from "./state.js";
import { typedAmount, typedCount, typedPrice } from "./typed-numbers.js";

/**
 * @typedef {import("./state.js").Ticket} Ticket
 * @typedef {import("./state.js").Order} Order
 */

const AMOUNT_STEP = 1_000 * 10_000;
const PERCENT_STEP = 1_000;

// --- editing -------------------------------------------------------------------------------------

/**
 * Change fields of the ticket. A changed ticket must be reviewed again.
 * @param {Partial<Ticket>} changes
 */
export function editTicket(changes) {
  const { ticket } = store.state;
  if (!ticket.isSending) store.set({ ticket: { ...ticket, review: null, problem: "", ...chosen(changes) } });
}

/** A quantity that the user has chosen is never replaced. @param {Partial<Ticket>} fields */
function chosen(fields) {
  return "quantity" in fields ? { isSuggested: false, ...fields } : fields;
}

/** Give an untouched ticket a quantity that the account can buy. */
export function suggestQuantity() {
  const { ticket } = store.state;
  const quantity = String(suggestedShares(store.state) ?? ticket.quantity);
  if (ticket.isSuggested && !ticket.review && quantity !== ticket.quantity) editTicket({ quantity, isSuggested: true });
}

/** @param {Partial<Ticket>} fields */
function showTicket(fields) {
  store.set({ tab: "trade", view: "trading", ticket: { ...EMPTY_TICKET, ...chosen(fields) } });
}

/**
 * Fill the ticket in for a side: with a limit at `price`, or at the price that trades now.
 * @param {"BUY" | "SELL"} side
 * @param {number} [price]
 */
export function openTicket(side, price) {
  const { quotes, symbol, ticket } = store.state;
  const lasting = lastingFields(ticket);
  const limit = price ?? (side === "BUY" ? quotes[symbol]?.ask : quotes[symbol]?.bid) ?? quotes[symbol]?.last ?? null;
  showTicket({
    ...lasting, side,
    type: price === undefined ? lasting.type : "LIMIT",
    price: limit === null ? "" : priceText(limit),
  });
}

/** @param {import("./state.js").Holding} holding */
export function closePosition({ symbol, quantity }) {
  select(symbol);
  if (store.state.symbol !== symbol) return;
  showTicket({ side: quantity > 0 ? "SELL" : "BUY", type: "MARKET", quantity: String(Math.abs(quantity)), reduceOnly: true });
}

/** @param {Order} order */
export function changeOrder(order) {
  select(order.symbol);
  if (store.state.symbol !== order.symbol) return;
  showTicket({
    side: order.side === "BUY" ? "BUY" : "SELL",
    type: order.type,
    timeInForce: order.timeInForce,
    quantity: String(order.quantity),
    price: order.price === null ? "" : priceText(order.price),
    stopPrice: order.stopPrice === null ? "" : priceText(order.stopPrice),
    trailAmount: order.trailAmount === null ? "" : priceText(order.trailAmount),
    byPercent: Boolean(order.terms.trailPercent),
    changes: order,
  });
}

/** One step back: from the review to the fields, and from a change to a new order. */
export function goBack() {
  const { ticket } = store.state;
  editTicket(ticket.changes && !ticket.review ? EMPTY_TICKET : {});
}

/**
 * Move a price by steps of the instrument. Without `field`: the first one that the ticket shows.
 * @param {number} steps
 * @param {"price" | "stopPrice" | "trailAmount"} [field]
 */
export function stepPrice(steps, field) {
  const { instruments, quotes, symbol, ticket } = store.state;
  const instrument = instruments.get(symbol);
  field ??= /** @type {const} */ (["price", "stopPrice", "trailAmount"]).find((each) => fieldsOf(ticket)[each]);
  if (!field || !instrument) return;
  const text = field === "price" ? priceField(store.state) : ticket[field];
  const start = field === "trailAmount" ? 0 : quotes[symbol]?.last ?? instrument.reference;
  const now = text.trim() ? typedPrice(text).value : start;
  const step = field === "trailAmount" && ticket.byPercent ? PERCENT_STEP : instrument.tick;
  if (now !== null) editTicket({ [field]: priceText(stepped(now, steps, step, step)) });
}

/** @param {number} steps */
export function stepQuantity(steps) {
  const { instruments, symbol, ticket } = store.state;
  const lot = instruments.get(symbol)?.lot ?? 1;
  const now = ticket.byAmount ? typedAmount(ticket.amount.trim() || "0").value : typedCount(ticket.quantity.trim() || "0").value;
  if (now === null) return;
  if (ticket.byAmount) editTicket({ amount: moneyText(stepped(now, steps, AMOUNT_STEP, AMOUNT_STEP)) });
  else editTicket({ quantity: String(stepped(now, steps, lot > 1 ? lot : 100, lot)) });
}

/**
 * Count the order in shares or in money, starting from its present size.
 * @param {boolean} byAmount
 */
export function sizeBy(byAmount) {
  if (byAmount === store.state.ticket.byAmount) return;
  const shares = quantityOf(store.state);
  const value = (shares ?? 0) * (expectedPrice(store.state) ?? 0);
  if (byAmount) editTicket({ byAmount, amount: value ? moneyText(Math.ceil(value / 100) * 100) : "" });
  else editTicket({ byAmount, quantity: shares ? String(shares) : "" });
}

/**
 * Size the order as a part of the buying power, or of the position that it reduces.
 * @param {number} percent
 */
export function sizeAsPart(percent) {
  const { instruments, symbol, ticket } = store.state;
  const [capacity, instrument] = [capacityOf(store.state), instruments.get(symbol)];
  if (!capacity || !instrument) return;
  const shares = percent === 100 ? capacity.shares : inLots((capacity.shares * percent) / 100, instrument.lot);
  if (!shares) return editTicket({ problem: `${percent} % of the ${capacity.of} is less than the smallest order.` });
  // The size is right only at this price, so the price stops following the market.
  const price = fieldsOf(ticket).price ? priceField(store.state) : ticket.price;
  editTicket({ byAmount: false, quantity: String(shares), price });
}

/**
 * Choose a type. If it does not have the ticket's time in force, the order becomes a day order.
 * @param {string} type
 */
export function chooseType(type) {
  const { timeInForce } = store.state.ticket;
  editTicket({ type, timeInForce: timesOfType(type).includes(timeInForce) ? timeInForce : "DAY" });
}

/**
 * @param {number} value
 * @param {number} steps
 * @param {number} step
 * @param {number} least
 */
function stepped(value, steps, step, least) {
  return Math.max(least, ((steps > 0 ? Math.floor : Math.ceil)(value / step) + steps) * step);
}

// --- review --------------------------------------------------------------------------------------

/** Review the ticket; if it was reviewed, send it. */
export function submitTicket() {
  const { ticket, symbol, instruments } = store.state;
  const instrument = instruments.get(symbol);
  if (!mayTrade() || ticket.isSending || !instrument) return;
  if (ticket.review) return void send(ticket, ticket.review);
  const price = fieldsOf(ticket).price ? priceField(store.state) : ticket.price;
  try {
    const request = requestOf({ ...store.state, ticket: { ...ticket, price } }, instrument);
    editTicket({ price, review: { ...request, atMs: performance.now() } });
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    editTicket({ problem: error.message });
  }
}

/**
 * Open an order in the ticket, and review its move to a price: that of its limit, or else its stop.
 * @param {Order} order
 * @param {number} price
 */
export function reviewMove(order, price) {
  changeOrder(order);
  if (store.state.ticket.changes !== order || price === (order.price ?? order.stopPrice)) return;
  editTicket({ [order.price ? "price" : "stopPrice"]: priceText(price) });
  submitTicket();
}

// --- sending -------------------------------------------------------------------------------------

/**
 * @param {Ticket} ticket
 * @param {import("./state.js").Review} review
 */
async function send(ticket, review) {
  /** @param {Partial<Ticket>} changes ignored if the user has gone on to another ticket */
  const finish = (changes) => {
    if (store.state.ticket.review === review) store.set({ ticket: { ...ticket, review: null, ...changes } });
  };
  store.set({ ticket: { ...ticket, isSending: true } });
  const { path, body } = review;
  try {
    const order = await (ticket.changes ? orders.change(path, body) : orders.enter({ ...body, clientOrderId: newName() }));
    finish(ticket.changes ? EMPTY_TICKET : NO_CONDITIONS);
    if (!order) notify("plain", `Not confirmed yet: ${review.text}. The open orders will show the result.`);
    else if (ticket.changes) notify("good", `Changed: ${review.text}`);
    else if (isOpen(order) && !order.filledQty) notify("good", `Working: ${review.text}`);
  } catch (error) {
    const problem = failureText(ticket.changes ? "Not changed" : "Not entered", error);
    finish({ problem });
    notify("bad", problem);
  }
}
