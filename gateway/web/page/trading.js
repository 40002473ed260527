/**
 * The state of the page and the actions of the user. Components read `store` and call the functions
 * of this file; all prices and amounts in the state are integers in 1/10,000.
 */

import { countText, priceText, toUnits } from "./numbers.js";
import { Refusal, isLoggedOut, newName, request, requestOnce } from "./requests.js";
import { Store } from "./store.js";
import { Stream } from "./stream.js";
import { otherTheme, savedTheme, showTheme } from "./theme.js";

const PORTFOLIO_MS = 15_000;
const AFTER_FILL_MS = 250;
const NOTICE_MS = 7_000;
const NOTICES = 4;
const TRADES_KEPT = 500;
const ORDERS_KEPT = 1_000;

/**
 * @typedef {{user: string, account: string, role: string}} User
 * @typedef {{symbol: string, tick: number, lot: number, most: number, reference: number}} Instrument
 * @typedef {{last: number | null, bid: number | null, bidSize: number, ask: number | null,
 *   askSize: number, volume: number, tradingState: string}} Quote
 * @typedef {{price: number, quantity: number, orders: number}} Level
 * @typedef {{symbol: string, bids: Level[], asks: Level[]}} Book
 * @typedef {{orderId: string, clientOrderId: string, symbol: string, side: string, type: string,
 *   timeInForce: string, quantity: number, price: number | null, stopPrice: number | null,
 *   status: string, filledQty: number, avgPrice: number | null, timestamp: string,
 *   sequence: number, reason: string, session: string}} Order
 * @typedef {{sequence: number, orderId: string, symbol: string, side: string, quantity: number,
 *   price: number, timestamp: string | number}} Trade
 * @typedef {{symbol: string, quantity: number, avgPrice: number, lastPrice: number}} Holding
 * @typedef {{cash: number, totalValue: number, dayPnL: number, buyingPower: number | null,
 *   holdings: Holding[]}} Portfolio
 * @typedef {{id: number, kind: "good" | "bad" | "plain", text: string}} Notice
 * @typedef {{side: "BUY" | "SELL", type: string, timeInForce: string, quantity: string, price: string,
 *   stopPrice: string, displayQuantity: string, postOnly: boolean, isShort: boolean, isTouched: boolean, stage: "edit" | "review" | "sending",
 *   problem: string, changes: Order | null}} Ticket
 */

/** @returns {Ticket} */
function emptyTicket() {
  return {
    side: "BUY", type: "LIMIT", timeInForce: "DAY", quantity: "100", price: "", stopPrice: "",
    displayQuantity: "", postOnly: false, isShort: false, isTouched: false, stage: "edit", problem: "", changes: null,
  };
}

export const store = new Store({
  /** undefined: not known yet; null: nobody is logged in. @type {User | null | undefined} */
  user: undefined,
  connected: false,
  wasConnected: false,
  /** @type {Record<string, Instrument>} */
  instruments: {},
  symbol: "",
  /** @type {Record<string, Quote>} */
  quotes: {},
  /** The last price of the day before. @type {Record<string, number>} */
  closes: {},
  /** @type {Book | null} */
  book: null,
  /** @type {Record<string, Order>} */
  orders: {},
  /** @type {Trade[]} */
  trades: [],
  /** @type {Portfolio | null} */
  portfolio: null,
  ticket: emptyTicket(),
  /** @type {Notice[]} */
  notices: [],
  /** The part that a phone shows. */
  tab: "chart",
  view: "trading",
  theme: savedTheme(),
  showsKeys: false,
});

/** @type {Stream | null} */
let stream = null;
let portfolioTimer = 0;
let noticeId = 0;

// --- who uses the page ---------------------------------------------------------------------------

export async function start() {
  showTheme(store.state.theme);
  try {
    await enter(await request("GET", "/v1/me"));
  } catch (error) {
    store.set({ user: null });
    if (!(error instanceof Refusal) || error.status !== 401) notify("bad", messageOf(error));
  }
}

/**
 * @param {string} user
 * @param {string} password
 */
export async function logIn(user, password) {
  await enter(await request("POST", "/v1/login", { user, password }));
}

export async function logOut() {
  // A late answer would remove the cookie of the next login, so the form waits for it.
  await requestOnce("POST", "/v1/logout").catch(() => null);
  leave();
}

function leave() {
  stream?.close();
  stream = null;
  clearTimeout(portfolioTimer);
  store.set({ user: null, connected: false, wasConnected: false, symbol: "", orders: {}, trades: [],
    portfolio: null, ticket: emptyTicket(), view: "trading" });
}

/** @param {User} user */
async function enter(user) {
  const answer = await request("GET", "/v1/instruments");
  /** @type {Record<string, Instrument>} */
  const instruments = {};
  for (const each of answer.instruments) {
    instruments[each.symbol] = {
      symbol: each.symbol,
      tick: toUnits(each.tickSize) || 100,
      lot: each.lotSize || 1,
      most: each.maxQuantity,
      reference: toUnits(each.referencePrice) ?? 0,
    };
  }
  store.set({ user, instruments });
  const asked = decodeURIComponent(location.hash.slice(1));
  stream = new Stream({
    onMessage,
    onConnected,
    resync: () => void loadOrders(),
    onLoggedOut: leave,
  });
  select(instruments[asked] ? asked : Object.keys(instruments)[0] ?? "");
  void loadCloses();
  void loadPortfolio();
}

/** @param {boolean} connected */
function onConnected(connected) {
  store.set({ connected, wasConnected: store.state.wasConnected || connected });
  if (!connected) {
    // A login that has ended looks like a lost connection.
    void isLoggedOut().then((isOut) => { if (isOut) leave(); });
  }
}

// --- the market ----------------------------------------------------------------------------------

/** @param {string} symbol */
export function select(symbol) {
  const { instruments, ticket } = store.state;
  if (!instruments[symbol] || symbol === store.state.symbol) return;
  history.replaceState(null, "", `#${encodeURIComponent(symbol)}`);
  document.title = `${symbol} – Exchange`;
  const lot = instruments[symbol].lot;
  const quantity = String(Math.max(lot, Math.round((Number(ticket.quantity) || 100) / lot) * lot));
  const changes = { stage: /** @type {const} */ ("edit"), price: "", stopPrice: "", problem: "", isTouched: false };
  store.set({ symbol, book: null, ticket: { ...ticket, ...changes, quantity, changes: null } });
  stream?.follow(["*"], [symbol]);
}

/**
 * Go to the next instrument in the list, or back.
 * @param {number} steps
 */
export function selectNext(steps) {
  const symbols = Object.keys(store.state.instruments);
  const at = symbols.indexOf(store.state.symbol);
  select(symbols[(at + steps + symbols.length) % symbols.length]);
}

async function loadCloses() {
  const answer = await request("GET", "/v1/history?interval=1d&limit=2").catch(() => null);
  const today = answer?.today;
  /** @type {Record<string, number>} */
  const closes = {};
  for (const { symbol, reference } of Object.values(store.state.instruments)) {
    closes[symbol] = reference;
  }
  for (const { symbol, candles } of answer?.history ?? []) {
    const before = candles.filter((/** @type {any} */ each) => each.timestamp.slice(0, 10) < today);
    if (before.length) closes[symbol] = toUnits(before[before.length - 1].close) ?? 0;
  }
  store.set({ closes });
}

/** @param {any} message */
function onMessage(message) {
  if (message.type === "TICK") {
    const quote = {
      last: toUnits(message.price),
      bid: toUnits(message.bid),
      bidSize: message.bidSize,
      ask: toUnits(message.ask),
      askSize: message.askSize,
      volume: message.volume,
      tradingState: message.tradingState,
    };
    store.set({ quotes: { ...store.state.quotes, [message.symbol]: quote } });
    const { symbol, ticket } = store.state;
    if (message.symbol === symbol && !ticket.isTouched && ticket.stage === "edit") {
      // The price follows the market until the user has touched it.
      const price = (ticket.side === "BUY" ? quote.bid : quote.ask) ?? quote.last;
      const text = price === null ? "" : priceText(price);
      if (text !== ticket.price) store.set({ ticket: { ...ticket, price: text } });
    }
  } else if (message.type === "BOOK") {
    if (message.symbol !== store.state.symbol) return;
    const [bids, asks] = [message.bids, message.asks].map((levels) =>
      levels.map((/** @type {[string, number, number]} */ [price, quantity, orders]) => (
        { price: toUnits(price) ?? 0, quantity, orders }
      )));
    store.set({ book: { symbol: message.symbol, bids, asks } });
  } else if (message.type === "ORDER_UPDATE") {
    onOrderUpdate(message);
  }
}

// --- orders --------------------------------------------------------------------------------------

/**
 * @param {any} found
 * @returns {Order}
 */
function orderOf(found) {
  return {
    orderId: found.orderId,
    clientOrderId: found.clientOrderId,
    symbol: found.symbol,
    side: found.side,
    type: found.type ?? "LIMIT",
    timeInForce: found.timeInForce ?? "",
    quantity: found.quantity,
    price: toUnits(found.price) || null,
    stopPrice: toUnits(found.stopPrice) || null,
    status: found.status,
    filledQty: found.filledQty,
    avgPrice: toUnits(found.avgPrice) || null,
    timestamp: found.timestamp ?? "",
    sequence: found.sequence ?? 0,
    reason: found.reason ?? "",
    session: found.session ?? "",
  };
}

/** @param {Order} order */
export function isOpen(order) {
  return ["PENDING", "OPEN", "PARTIALLY_FILLED"].includes(order.status);
}

/** @param {Order[]} found */
function keepOrders(found) {
  const orders = { ...store.state.orders };
  for (const order of found) {
    const known = orders[order.orderId];
    if (!known || known.sequence <= order.sequence) orders[order.orderId] = order;
  }
  const ids = Object.keys(orders);
  if (ids.length > ORDERS_KEPT) {
    const closed = ids.filter((id) => !isOpen(orders[id]));
    closed.sort((a, b) => orders[a].sequence - orders[b].sequence);
    for (const id of closed.slice(0, ids.length - ORDERS_KEPT)) delete orders[id];
  }
  store.set({ orders });
}

async function loadOrders() {
  try {
    const [open, recent, history] = await Promise.all([
      request("GET", "/v1/orders?status=OPEN&limit=500"),
      request("GET", "/v1/orders?limit=100"),
      request("GET", "/v1/portfolio/history?limit=100"),
    ]);
    const found = [...recent.orders, ...open.orders].map(orderOf);
    const listed = new Set(found.map((order) => order.orderId));
    // An order that was open and is in neither list was closed meanwhile.
    const rest = Object.values(store.state.orders).filter(
      (order) => !isOpen(order) || listed.has(order.orderId),
    );
    store.set({ orders: Object.fromEntries(rest.map((order) => [order.orderId, order])) });
    keepOrders(found);
    store.set({ trades: history.trades.map(tradeOf) });
  } catch (error) {
    notify("bad", `Orders cannot be listed: ${messageOf(error)}`);
  }
}

/**
 * @param {any} found
 * @returns {Trade}
 */
function tradeOf(found) {
  const { sequence, orderId, symbol, side, quantity, timestamp } = found;
  return { sequence, orderId, symbol, side, quantity, price: toUnits(found.price) ?? 0, timestamp };
}

/** @param {any} update */
function onOrderUpdate(update) {
  const known = store.state.orders[update.orderId];
  if (known && known.sequence >= update.sequence && !update.lastQty) return;
  const { type, ...given } = update; // that of the message, not of the order
  const timestamp = known?.timestamp || new Date(update.ts).toISOString();
  const before = known
    ? { ...known, price: undefined, stopPrice: undefined, avgPrice: undefined }
    : {};
  const order = orderOf({ ...before, ...given, timestamp });
  keepOrders([{ ...order, stopPrice: known?.stopPrice ?? order.stopPrice }]);
  if (!known) {
    // Type and time in force are not in the update.
    request("GET", `/v1/orders/${encodeURIComponent(update.orderId)}`)
      .then((found) => keepOrders([orderOf(found)]), () => null);
  }
  const what = `${sideText(order.side)} ${order.symbol}`;
  if (update.event === "BUSTED") {
    notify("bad", `Trade busted: ${what}, ${countText(update.lastQty)} at ${priceText(toUnits(update.lastPrice))}`);
    void loadOrders();
    schedulePortfolio(AFTER_FILL_MS);
  } else if (update.lastQty) {
    const trade = {
      sequence: update.sequence, orderId: order.orderId, symbol: order.symbol, side: order.side,
      quantity: update.lastQty, price: toUnits(update.lastPrice) ?? 0, timestamp: update.ts,
    };
    const { trades } = store.state;
    if (!trades.some((each) => each.sequence === trade.sequence)) {
      store.set({ trades: [trade, ...trades].slice(0, TRADES_KEPT) });
      const rest = order.quantity - order.filledQty;
      const left = isOpen(order) && rest > 0 ? `, ${countText(rest)} left` : "";
      const done = order.side === "BUY" ? "Bought" : "Sold";
      notify("good", `${done} ${countText(trade.quantity)} ${order.symbol} at ${priceText(trade.price)}${left}`);
    }
    schedulePortfolio(AFTER_FILL_MS);
  } else if (order.status === "REJECTED") {
    notify("bad", `Rejected: ${what}${reasonText(order.reason)}`);
  } else if (order.status === "EXPIRED") {
    notify("plain", `Expired: ${what}`);
  }
}

/** @param {string} reason */
export function reasonText(reason) {
  return reason ? `: ${reason.toLowerCase().replace(/_/g, " ")}` : "";
}

/** @param {string} side */
export function sideText(side) {
  return side === "BUY" ? "Buy" : side === "SELL" ? "Sell" : "Sell short";
}

/** @param {Order} order */
export async function cancelOrder(order) {
  try {
    await request("DELETE", `/v1/orders/${encodeURIComponent(order.orderId)}`);
  } catch (error) {
    notify("bad", `Not cancelled: ${messageOf(error)}`);
  }
}

export async function cancelAll() {
  if (!mayTrade()) return;
  const waiting = () => notify("plain", "The exchange does not answer yet. The orders are cancelled as soon as it does.");
  try {
    const { canceled } = await request("DELETE", "/v1/orders", undefined, waiting);
    notify("good", canceled === 0 ? "There were no open orders"
      : canceled === 1 ? "1 order cancelled" : `${countText(canceled)} orders cancelled`);
  } catch (error) {
    notify("bad", `Not all orders are cancelled: ${messageOf(error)}`);
  }
}

export function mayTrade() {
  return store.state.user != null && store.state.user.role !== "viewer";
}

// --- the account ---------------------------------------------------------------------------------

/** @param {number} delayMs */
function schedulePortfolio(delayMs) {
  clearTimeout(portfolioTimer);
  portfolioTimer = setTimeout(() => void loadPortfolio(), delayMs);
}

async function loadPortfolio() {
  try {
    const found = await request("GET", "/v1/portfolio");
    const holdings = found.holdings.map((/** @type {any} */ each) => ({
      symbol: each.symbol, quantity: each.quantity, avgPrice: toUnits(each.avgPrice) ?? 0,
      lastPrice: toUnits(each.lastPrice) ?? 0,
    }));
    store.set({ portfolio: {
      cash: toUnits(found.cashBalance) ?? 0,
      totalValue: toUnits(found.totalValue) ?? 0,
      dayPnL: toUnits(found.dayPnL) ?? 0,
      buyingPower: toUnits(found.buyingPower),
      holdings,
    } });
  } catch {
    // The next attempt follows; the header shows the state of the connection.
  }
  if (store.state.user) schedulePortfolio(PORTFOLIO_MS);
}

/**
 * The change of the holdings' value since the portfolio was loaded, at the newest prices.
 * @param {typeof store.state} state
 */
export function valueChange({ portfolio, quotes }) {
  return (portfolio?.holdings ?? []).reduce(
    (sum, { symbol, quantity, lastPrice }) => sum + quantity * ((quotes[symbol]?.last ?? lastPrice) - lastPrice),
    0,
  );
}

// --- the ticket ----------------------------------------------------------------------------------

const NEEDS_PRICE = ["LIMIT", "STOP_LIMIT"];
const NEEDS_STOP = ["STOP", "STOP_LIMIT"];

/** @param {Ticket} ticket */
export function needsPrice(ticket) {
  return NEEDS_PRICE.includes(ticket.type);
}

/** @param {Ticket} ticket */
export function needsStop(ticket) {
  return NEEDS_STOP.includes(ticket.type);
}

/**
 * Change fields of the ticket. A changed ticket must be reviewed again.
 * @param {Partial<Ticket>} changes
 */
export function editTicket(changes) {
  const { ticket } = store.state;
  if (ticket.stage === "sending") return;
  const isTouched = ticket.isTouched || "price" in changes;
  store.set({ ticket: { ...ticket, isTouched, stage: "edit", problem: "", ...changes } });
}

/**
 * Fill the ticket in for a side, by default at the price that trades now.
 * @param {"BUY" | "SELL"} side
 * @param {{price?: number | null, quantity?: number, type?: string}} [terms]
 */
export function openTicket(side, terms = {}) {
  const { quotes, symbol, ticket } = store.state;
  const quote = quotes[symbol];
  const price = terms.price ?? (side === "BUY" ? quote?.ask : quote?.bid) ?? quote?.last ?? null;
  editTicket({
    side,
    changes: null,
    type: terms.type ?? (terms.price != null && !needsPrice(ticket) ? "LIMIT" : ticket.type),
    price: price === null ? "" : priceText(price),
    quantity: terms.quantity ? String(terms.quantity) : ticket.quantity,
  });
  store.set({ tab: "trade", view: "trading" });
}

/** @param {Order} order */
export function changeOrder(order) {
  select(order.symbol);
  store.set({ tab: "trade", view: "trading", ticket: {
    ...emptyTicket(),
    side: order.side === "BUY" ? "BUY" : "SELL",
    isShort: order.side.startsWith("SELL_SHORT"),
    type: order.type,
    timeInForce: order.timeInForce,
    quantity: String(order.quantity),
    price: order.price === null ? "" : priceText(order.price),
    stopPrice: order.stopPrice === null ? "" : priceText(order.stopPrice),
    changes: order,
  } });
}

export function resetTicket() {
  const { ticket } = store.state;
  if (ticket.stage === "review") editTicket({});
  else if (ticket.changes) store.set({ ticket: emptyTicket() });
  else editTicket({});
}

/**
 * The price in the ticket, moved by steps of the instrument.
 * @param {"price" | "stopPrice"} field
 * @param {number} steps
 */
export function stepPrice(field, steps) {
  const { instruments, quotes, symbol, ticket } = store.state;
  const tick = instruments[symbol]?.tick ?? 100;
  const now = toUnits(ticket[field]) ?? quotes[symbol]?.last ?? instruments[symbol]?.reference ?? 0;
  editTicket({ [field]: priceText(Math.max(tick, (Math.round(now / tick) + steps) * tick)) });
}

/** @param {number} steps */
export function stepQuantity(steps) {
  const { instruments, symbol, ticket } = store.state;
  const lot = instruments[symbol]?.lot ?? 1;
  const step = lot > 1 ? lot : 100;
  const now = Number(ticket.quantity) || 0;
  const next = steps > 0 ? Math.floor(now / step) + steps : Math.ceil(now / step) + steps;
  editTicket({ quantity: String(Math.max(lot, next * step)) });
}

/** The fault of the ticket; "" if it has none. */
function problemOfTicket() {
  const { instruments, symbol, ticket } = store.state;
  const instrument = instruments[symbol];
  const quantity = /^\d+$/.test(ticket.quantity.trim()) ? Number(ticket.quantity) : 0;
  if (!quantity) return "Quantity must be a whole number, for example 100.";
  if (quantity % instrument.lot) return `Quantity must be a multiple of ${instrument.lot}.`;
  if (instrument.most && quantity > instrument.most) {
    return `Quantity can be ${countText(instrument.most)} at most.`;
  }
  const shown = ticket.displayQuantity.trim();
  if (shown && !(/^\d+$/.test(shown) && Number(shown) > 0 && Number(shown) < quantity)) {
    return "The shown quantity must be a whole number below the quantity.";
  }
  /** @type {["price" | "stopPrice", string, boolean][]} */
  const prices = [["price", "Price", needsPrice(ticket)], ["stopPrice", "Stop price", needsStop(ticket)]];
  for (const [field, name, isNeeded] of prices) {
    const price = toUnits(ticket[field]);
    if (!isNeeded) continue;
    if (!price || price < 0) return `${name} must be a number, for example ${priceText(instrument.reference)}.`;
    if (price % instrument.tick) return `${name} must be a multiple of ${priceText(instrument.tick)}.`;
  }
  return "";
}

/** Review the ticket; if it was reviewed, send it. */
export async function submitTicket() {
  const { ticket, symbol } = store.state;
  if (!mayTrade() || ticket.stage === "sending") return;
  const problem = problemOfTicket();
  if (problem) return editTicket({ problem });
  if (ticket.stage === "edit") return editTicket({ stage: "review" });
  editTicket({ stage: "sending" });
  const waiting = () => notify("plain", "The exchange does not answer yet. The order is sent again, and trades once at most.");
  const sent = { ...store.state.ticket };
  try {
    const order = sent.changes
      ? await request("PATCH", `/v1/orders/${encodeURIComponent(sent.changes.orderId)}`, changesOf(sent), waiting)
      : await request("POST", "/v1/orders", newOrder(sent, symbol), waiting);
    if (order?.orderId) keepOrders([orderOf(order)]);
    if (sent.changes) store.set({ ticket: emptyTicket() });
    else finishTicket({ postOnly: false, isShort: false, displayQuantity: "" });
    if (order?.status === "PENDING") {
      notify("plain", "The exchange has not confirmed the order yet. It is in the list of open orders as soon as it does.");
    } else if (order && isOpen(order) && !order.filledQty) {
      notify("good", sent.changes ? `Changed: ${ticketText(sent, symbol)}` : `Working: ${ticketText(sent, symbol)}`);
    }
  } catch (error) {
    finishTicket({ problem: messageOf(error) });
    notify("bad", messageOf(error));
  }
}

/** @param {Partial<Ticket>} changes */
function finishTicket(changes) {
  store.set({ ticket: { ...store.state.ticket, stage: "edit", problem: "", ...changes } });
}

/**
 * @param {Ticket} ticket
 * @param {string} symbol
 */
function newOrder(ticket, symbol) {
  return {
    symbol,
    side: sideOf(ticket),
    type: ticket.type,
    quantity: Number(ticket.quantity),
    timeInForce: ticket.timeInForce,
    clientOrderId: newName(),
    ...(needsPrice(ticket) && { price: ticket.price.trim() }),
    ...(needsStop(ticket) && { stopPrice: ticket.stopPrice.trim() }),
    ...(ticket.displayQuantity.trim() && { displayQuantity: Number(ticket.displayQuantity) }),
    ...(ticket.postOnly && { postOnly: true }),
  };
}

/** @param {Ticket} ticket */
function sideOf(ticket) {
  return ticket.side === "SELL" && ticket.isShort ? "SELL_SHORT" : ticket.side;
}

/** @param {Ticket} ticket */
function changesOf(ticket) {
  return {
    quantity: Number(ticket.quantity),
    clientOrderId: newName(),
    ...(needsPrice(ticket) && { price: ticket.price.trim() }),
    ...(needsStop(ticket) && { stopPrice: ticket.stopPrice.trim() }),
  };
}

/**
 * An order in words.
 * @param {Ticket} ticket
 * @param {string} symbol
 */
export function ticketText(ticket, symbol) {
  const price = needsPrice(ticket) ? ` at ${priceText(toUnits(ticket.price))}` : " at market";
  const stop = needsStop(ticket) ? `, stop ${priceText(toUnits(ticket.stopPrice))}` : "";
  return `${sideText(sideOf(ticket))} ${countText(Number(ticket.quantity))} ${symbol}${price}${stop}`;
}

/**
 * Quantity and value that an order would trade at once in the displayed book.
 * @param {Ticket} ticket
 * @param {Book | null} book
 * @returns {{quantity: number, value: number}}
 */
export function tradesNow(ticket, book) {
  const isBuy = ticket.side === "BUY";
  const limit = needsPrice(ticket) ? toUnits(ticket.price) : null;
  let [left, value] = [Number(ticket.quantity) || 0, 0];
  const wanted = left;
  if (!book || needsStop(ticket) || (needsPrice(ticket) && limit === null)) return { quantity: 0, value };
  for (const level of isBuy ? book.asks : book.bids) {
    if (!left || (limit !== null && (isBuy ? level.price > limit : level.price < limit))) break;
    const taken = Math.min(left, level.quantity);
    left -= taken;
    value += taken * level.price;
  }
  return { quantity: wanted - left, value };
}

// --- notices and the look ------------------------------------------------------------------------

/**
 * @param {Notice["kind"]} kind
 * @param {string} text
 */
export function notify(kind, text) {
  const id = ++noticeId;
  store.set({ notices: [...store.state.notices, { id, kind, text }].slice(-NOTICES) });
  setTimeout(() => dismiss(id), NOTICE_MS);
}

/** @param {number} id */
export function dismiss(id) {
  store.set({ notices: store.state.notices.filter((each) => each.id !== id) });
}

/** @param {unknown} error */
function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

export function switchTheme() {
  store.set({ theme: otherTheme() });
}
