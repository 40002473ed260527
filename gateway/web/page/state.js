/** The state of the trading page. All prices and amounts in it are integers in 1/10,000. */

import { savedTexts } from "./saved.js";
import { Store } from "./store.js";
import { savedTheme } from "./theme.js";

/**
 * @typedef {{user: string, account: string, role: string, firm?: string, pending?: string}} User
 * @typedef {{symbol: string, name: string, tick: number, lot: number, most: number, reference: number,
 *   bandBps: number, waitMs: number}} Instrument
 * @typedef {{last: number | null, bid: number | null, bidSize: number, ask: number | null,
 *   askSize: number, volume: number, tradingState: string}} Quote
 * @typedef {{name: string, title: string, weighting: string, totalReturn: boolean, level: number,
 *   previousClose: number, divisor: string, memberCount: number, stale?: boolean}} Index
 * @typedef {{price: number, quantity: number, orders: number}} Level
 * @typedef {{symbol: string, bids: Level[], asks: Level[]}} Book
 * @typedef {{orderClass: string, role: string, held: boolean, orderIds: string[]}} Link
 * @typedef {{orderId: string, clientOrderId: string, symbol: string, side: string, type: string,
 *   timeInForce: string, quantity: number, price: number | null, stopPrice: number | null,
 *   status: string, filledQty: number, avgPrice: number | null, timestamp: string | number,
 *   sequence: number, reason: string, session: string, trailAmount: number | null, link: Link | null,
 *   triggered: boolean, waitsFor: string, terms: Record<string, any>}} Order `terms` are its further fields, as the gateway sends them
 * @typedef {{sequence: number, tradeId: string, orderId: string, symbol: string, side: string, quantity: number,
 *   price: number, fee: number, timestamp: string | number, venue: string}} Fill
 * @typedef {{perShare: string, percentOfValue: string}} FeeRate
 * @typedef {{tier: string, rates: Record<string, FeeRate>, ratesBelowOne: Record<string, FeeRate>}} FeeSchedule
 * @typedef {{current: FeeSchedule, next: FeeSchedule | null, paidToday: string, paidTotal: string}} Fees
 * @typedef {{symbol: string, quantity: number, avgPrice: number, mark: number}} Holding
 * @typedef {{cash: number, totalValue: number, dayPnL: number, buyingPower: number | null,
 *   call: string | null, withheld: string[], holdings: Holding[], isPartial: boolean}} Portfolio
 * @typedef {{scope: string, name: string, symbol: string, status: string}} Restriction
 * @typedef {{user: string, hasLeader: boolean, hasMarketData: boolean, isCounted: boolean | null,
 *   instruments: number | null, restrictions: Restriction[], isDiskNearlyFull: boolean | null,
 *   instrument: {symbol: string, state: string, reason: string, isHeld: boolean, until?: string, queuesOrders?: boolean} | null,
 *   verification: string | null, maxOrderQuantity: number | null, maxOrderValue: string | null,
 *   round: {number: number, isOver: boolean, ends: string | null, remainingMs: number | null} | null,
 *   closeOuts: {symbol: string, lacking: number, date: string, isRestricted: boolean}[],
 *   partition?: number, partitions?: number, missingPartitions?: number[],
 *   nextPhase: {timestamp: string, state: string} | null}} TradingStatus
 * @typedef {{title: string, text: string, button: string, act: () => void}} Question
 */

/**
 * `total` counts the rows that are not loaded too; null: it is not known. With `isAtLeast` it
 * counts only the loaded ones.
 * @template T
 * @typedef {{rows: T[], total: number | null, hasMore: boolean, problem: string, incomplete?: string, isAtLeast?: boolean}} List
 */

/**
 * The request that the user has reviewed. Nothing else is sent.
 * @typedef {{path: string, body: Record<string, any>, text: string, atMs: number}} Review
 */

/**
 * The fields of the ticket, as typed. A `price` of null stands for the best price of the ticket's
 * side, so market data never writes into a ticket. `changes` is the order that it changes.
 * @typedef {{side: "BUY" | "SELL", type: string, timeInForce: string, quantity: string, isSuggested: boolean,
 *   byAmount: boolean, amount: string, price: string | null, stopPrice: string, trailAmount: string,
 *   byPercent: boolean, peg: string, pegOffset: string, pegLimit: string, expiry: string, changes: Order | null,
 *   review: Review | null, isSending: boolean, problem: string} & typeof NO_CONDITIONS} Ticket
 */

/** The fields that an order does not pass on to the next one. */
export const NO_CONDITIONS = {
  isShort: false, reduceOnly: false, postOnly: false, hidden: false, allOrNone: false, routable: false,
  displayQuantity: "", displayRange: "", minQuantity: "", selfTradeAction: "", selfTradeGroup: "1",
  takeProfit: "", stopLoss: "", stopLossLimit: "", isPair: false,
};

/** @type {Ticket} */
export const EMPTY_TICKET = {
  side: "BUY", type: "LIMIT", timeInForce: "DAY", quantity: "100", isSuggested: true, byAmount: false, amount: "",
  price: null, stopPrice: "", trailAmount: "", byPercent: false, peg: "PRIMARY", pegOffset: "", pegLimit: "", expiry: "",
  ...NO_CONDITIONS, changes: null, review: null, isSending: false, problem: "",
};

/**
 * The fields that a ticket keeps for another instrument or side. One that changes an order keeps none.
 * @param {Ticket} ticket
 */
export function lastingFields(ticket) {
  const { side, type, timeInForce, expiry, quantity, isSuggested, byAmount, amount } = ticket.changes ? EMPTY_TICKET : ticket;
  return { side, type, timeInForce, expiry, quantity, isSuggested, byAmount, amount };
}

/** @type {List<any>} */
const NOT_LOADED = { rows: [], total: null, hasMore: false, problem: "" };

/** The part of the state that a logout resets. */
export const OF_A_LOGIN = {
  connected: false,
  wasConnected: false,
  /** How often the stream could not resume. What was loaded before may be undone. */
  restarts: 0,
  /** @type {Map<string, Instrument>} */
  instruments: new Map(),
  symbol: "",
  /** @type {string[]} */
  favourites: [],
  /** The first and the last date of the lists of fills and orders; "": no bound. */
  dates: { from: "", to: "" },
  /** Of the instruments in view. @type {Record<string, Quote>} */
  quotes: {},
  /** The last price of the day before. @type {Record<string, number>} */
  closes: {},
  /** @type {Index[]} */
  indices: [],
  areIndicesLate: false,
  /** The name of the index in the view "index". */
  index: "",
  /** @type {Book | null} */
  book: null,
  /** All of them, the newest first. @type {List<Order>} */
  openOrders: NOT_LOADED,
  /** @type {List<Order>} */
  allOrders: NOT_LOADED,
  /** @type {List<Fill>} */
  fills: NOT_LOADED,
  /** @type {Portfolio | null} */
  portfolio: null,
  /** @type {Fees | null} */
  fees: null,
  /** @type {TradingStatus | null} */
  status: null,
  /** Why the gateway does not serve the page, and since when. @type {{isSilent: boolean, text: string, sinceMs: number} | null} */
  outage: null,
  ticket: EMPTY_TICKET,
  /** @type {Question | null} */
  question: null,
  view: "trading",
  showsKeys: false,
};

export const store = new Store({
  ...OF_A_LOGIN,
  /** undefined: not known yet; null: nobody is logged in. @type {User | null | undefined} */
  user: undefined,
  /** Why the login form appears. */
  loginReason: "",
  /** The part that a small window shows. */
  tab: "chart",
  theme: savedTheme(),
  zoneChoice: savedTexts("zone")?.find((each) => each === "local" || each === "utc") ?? "exchange",
  exchangeZone: "UTC",
});

/** @typedef {typeof store.state} State */

export function mayTrade() {
  return store.state.user?.role === "trader";
}
