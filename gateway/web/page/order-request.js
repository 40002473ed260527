/** The review of a ticket: its fields become a request, and the sentence is made from that request. */

import { countText, moneyText, priceText } from "./numbers.js";
import { sharesFor } from "./order-size.js";
import { TIMES, conditionWords, exitWords, fieldsOf, priceWords, timeWords } from "./order-terms.js";
import { pathOf, sideText } from "./orders.js";
import { zoneOf, zoneText } from "./times.js";
import { typedAmount, typedCount, typedOffset, typedPrice } from "./typed-numbers.js";
import { timesOf } from "./zones.js";

/**
 * @typedef {import("./state.js").State} State
 * @typedef {import("./state.js").Instrument} Instrument
 * @typedef {{path: string, body: Record<string, any>, text: string}} Request
 */

const DISPLAYS_MAX = 20;
const WHOLE_PERCENT = 100 * 10_000;
const GROUP_MAX = 65_535;
const LAST_EXPIRY = "2200";

/** @type {Record<string, string>} */
const CONDITIONS = {
  postOnly: "post only", hidden: "hidden", allOrNone: "all or none", displayQuantity: "a shown quantity", minQuantity: "a minimum quantity",
  routable: "routing to other venues",
};
const EXCLUDED = [
  ["postOnly", "allOrNone"], ["postOnly", "minQuantity"], ["allOrNone", "minQuantity"],
  ["displayQuantity", "hidden"], ["displayQuantity", "allOrNone"], ["displayQuantity", "minQuantity"],
  ["routable", "postOnly"], ["routable", "allOrNone"], ["routable", "minQuantity"],
];

/** A field of the ticket is wrong. */
export class Problem extends Error {}

/**
 * The request for the fields that the ticket shows. Throws a Problem.
 * @param {State} state
 * @param {Instrument} instrument
 * @returns {Request}
 */
export function requestOf(state, instrument) {
  const { ticket } = state;
  const fields = fieldsOf(ticket);
  /** @param {"price" | "stopPrice" | "trailAmount"} field @param {string} name */
  const priceIn = (field, name) => {
    const step = field === "trailAmount" && ticket.byPercent ? 1 : instrument.tick;
    return fields[field] ? priceOf(name, ticket[field] ?? "", step, ticket.changes?.[field]) : null;
  };
  const quantity = ticket.byAmount ? null : valueOf("Quantity", typedCount(ticket.quantity));
  const prices = { price: priceIn("price", "Price"), stopPrice: priceIn("stopPrice", "Stop price"), trailAmount: priceIn("trailAmount", "Distance") };
  if (ticket.byPercent && (prices.trailAmount ?? 0) >= WHOLE_PERCENT) throw new Problem("Distance must be below 100 %.");
  const numbers = { quantity: quantity ?? sharesOfAmount(state, instrument), ...prices };
  if (numbers.quantity !== ticket.changes?.quantity) checkQuantity(numbers.quantity, state, instrument);
  if (ticket.changes) return changeOf(ticket.changes, numbers, ticket.timeInForce);

  const { type, timeInForce } = ticket;
  const side = fields.isShort && ticket.isShort ? "SELL_SHORT" : ticket.side;
  const given = {
    ...Object.fromEntries(Object.entries(prices).map(([field, units]) => [nameOf(field, ticket.byPercent), units && priceText(units)])),
    ...exitsOf(ticket, prices.price, instrument),
    ...(fields.peg && pegOf(ticket, instrument)),
    expireTime: fields.expiry && expiryOf(ticket.expiry, zoneOf(state)),
    ...conditionsOf(ticket, numbers.quantity, instrument),
  };
  const body = {
    symbol: instrument.symbol, side, type, timeInForce, quantity: numbers.quantity,
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value)),
  };
  const words = [`${sideText(side)} ${countText(body.quantity)} ${body.symbol} at ${priceWords(body)}`, timeWords(body),
    ...conditionWords(body), ...exitWords(body)];
  return { path: "/v1/orders", body, text: words.filter(Boolean).join(", ") };
}

/**
 * @param {string} name
 * @param {import("./typed-numbers.js").Typed} typed
 */
function valueOf(name, { value, problem }) {
  if (value === null || value <= 0) throw new Problem(`${name} ${problem || "must be above 0"}.`);
  return value;
}

/**
 * @param {string} name
 * @param {string} text
 * @param {number} tick
 * @param {number | null} [before] the order's price, which may be off the grid
 */
function priceOf(name, text, tick, before) {
  const price = valueOf(name, typedPrice(text));
  if (price % tick && price !== before) throw new Problem(`${name} must be a multiple of ${priceText(tick)}.`);
  return price;
}

/**
 * @param {State} state
 * @param {Instrument} instrument
 */
function sharesOfAmount(state, { lot }) {
  const amount = valueOf("Amount", typedAmount(state.ticket.amount));
  const shares = sharesFor(amount, state);
  if (shares === null) throw new Problem("There is no price that turns the amount into shares. Enter shares, or a limit.");
  if (!shares) throw new Problem(`${moneyText(amount)} is less than the price of ${lot > 1 ? `${countText(lot)} shares` : "one share"}.`);
  return shares;
}

/**
 * @param {number} quantity
 * @param {State} state
 * @param {Instrument} instrument
 */
function checkQuantity(quantity, { portfolio }, { symbol, lot, most }) {
  // The exchange decides about an order for the odd lot of a position.
  const held = portfolio?.holdings.find((each) => each.symbol === symbol)?.quantity ?? 0;
  if (quantity % lot && !(held % lot)) throw new Problem(`Quantity must be a multiple of ${countText(lot)}.`);
  if (most && quantity > most) throw new Problem(`Quantity can be ${countText(most)} at most.`);
}

/**
 * @param {import("./state.js").Ticket} ticket
 * @param {Instrument} instrument
 */
function pegOf({ peg, pegOffset, pegLimit }, { tick }) {
  const { value: offset, problem } = typedOffset(pegOffset.trim() || "0");
  if (offset === null) throw new Problem(`Offset ${problem}.`);
  if (offset % tick) throw new Problem(`Offset must be a multiple of ${priceText(tick)}.`);
  return { peg, pegOffset: offset && priceText(offset), price: pegLimit.trim() && priceText(priceOf("Limit", pegLimit, tick)) };
}

/**
 * The name of a ticket's field in a request.
 * @param {string} field
 * @param {boolean} byPercent
 */
function nameOf(field, byPercent) {
  return field === "trailAmount" && byPercent ? "trailPercent" : field;
}

/**
 * The fields of a bracket, an OTO or an OCO. The exchange also compares the stop with the market.
 * @param {import("./state.js").Ticket} ticket
 * @param {number | null} limit that of the order itself
 * @param {Instrument} instrument
 */
function exitsOf(ticket, limit, { tick }) {
  const fields = fieldsOf(ticket);
  /** @param {"takeProfit" | "stopLoss" | "stopLossLimit"} field @param {string} name */
  const priceIn = (field, name) => (fields[field] && ticket[field].trim() ? priceOf(name, ticket[field], tick) : 0);
  const [profit, stop, stopLimit] = [priceIn("takeProfit", "Take profit"), priceIn("stopLoss", "Stop loss"), priceIn("stopLossLimit", "Limit after the stop")];
  const isPair = fields.isPair && ticket.isPair;
  const sells = (ticket.side === "SELL") === isPair;
  /** Whether the first price is the worse one for the exits. @param {number | null} one @param {number | null} other */
  const isWorse = (one, other) => !one || !other || (sells ? one < other : one > other);
  const [worse, better] = sells ? ["below", "above"] : ["above", "below"];
  if (isPair && !stop) throw new Problem("Enter the stop loss that goes with this limit order.");
  if (!isWorse(stop, limit)) throw new Problem(`Stop loss must be ${worse} the price of the order.`);
  if (!isWorse(limit, profit)) throw new Problem(`Take profit must be ${better} the price of the order.`);
  if (!isWorse(stop, profit)) throw new Problem(`Stop loss must be ${worse} the take profit.`);
  return {
    orderClass: isPair && "OCO",
    takeProfit: profit && { price: priceText(profit) },
    stopLoss: stop && { stopPrice: priceText(stop), ...(stopLimit && { price: priceText(stopLimit) }) },
  };
}

/**
 * @param {string} clock
 * @param {string} zone
 */
function expiryOf(clock, zone) {
  if (!clock) throw new Problem("Enter the date and time at which the order expires.");
  if (!/^\d{4}-/.test(clock) || clock >= LAST_EXPIRY) throw new Problem(`The order must expire before the year ${LAST_EXPIRY}.`);
  const times = timesOf(clock, zone);
  if (times.length !== 1) {
    throw new Problem(`The clocks ${times.length ? "repeat" : "skip"} ${clock.replace("T", " ")} in ${zoneText()}. Choose another time.`);
  }
  if (times[0] <= Date.now()) throw new Problem("The order must expire in the future.");
  return new Date(times[0]).toISOString().replace(".000", "");
}

/**
 * @param {import("./state.js").Ticket} ticket
 * @param {number} quantity
 * @param {Instrument} instrument
 */
function conditionsOf(ticket, quantity, { lot }) {
  const fields = fieldsOf(ticket);
  /** @param {"displayQuantity" | "displayRange" | "minQuantity"} field @param {string} name */
  const countIn = (field, name) => (fields[field] && ticket[field].trim() ? valueOf(name, typedCount(ticket[field])) : 0);
  /** @type {Record<string, any>} */
  const found = {
    postOnly: fields.postOnly && ticket.postOnly,
    reduceOnly: fields.reduceOnly && ticket.reduceOnly,
    hidden: fields.hidden && ticket.hidden,
    allOrNone: fields.allOrNone && ticket.allOrNone,
    routable: fields.routable && ticket.routable,
    displayQuantity: countIn("displayQuantity", "The shown quantity"),
    displayRange: countIn("displayRange", "The variation"),
    minQuantity: countIn("minQuantity", "The minimum quantity"),
    selfTradeAction: ticket.selfTradeAction,
    selfTradeGroup: fields.selfTradeGroup && valueOf("Group", typedCount(ticket.selfTradeGroup)),
  };
  const { displayQuantity: shown, displayRange: range } = found;
  const clash = EXCLUDED.find((pair) => pair.every((name) => found[name]));
  const least = Math.ceil(quantity / DISPLAYS_MAX / lot) * lot;
  const [, problem] = [
    [clash, `An order cannot have both: ${clash?.map((name) => CONDITIONS[name]).join(", and ")}.`],
    [found.reduceOnly && (found.minQuantity || found.selfTradeAction), "An order that only reduces the position can have no conditions."],
    [shown >= quantity, "The shown quantity must be below the quantity."],
    [shown % lot || range % lot, `The shown quantity and its variation must be multiples of ${countText(lot)}.`],
    [shown && shown < least, `The shown quantity must be at least ${countText(least)}, which is 1/${DISPLAYS_MAX} of the quantity.`],
    [range && range >= shown, "The variation must be below the shown quantity."],
    [found.minQuantity > quantity, "The minimum quantity cannot be above the quantity."],
    [found.selfTradeGroup > GROUP_MAX, `Group can be ${countText(GROUP_MAX)} at most.`],
  ].find(([applies]) => applies) ?? [];
  if (problem) throw new Problem(problem);
  return found;
}

/**
 * A change names only the terms that the user has edited. The exchange keeps the others.
 * @param {import("./state.js").Order} order
 * @param {Record<"quantity" | "price" | "stopPrice" | "trailAmount", number | null>} numbers
 * @param {string} timeInForce
 * @returns {Request}
 */
function changeOf(order, numbers, timeInForce) {
  /** @type {Record<string, number | string>} */
  const body = {};
  const texts = [];
  /** @type {[keyof typeof numbers, string, (value: number | null) => string][]} */
  const terms = [
    ["quantity", "quantity", countText], ["price", "price", priceText], ["stopPrice", "stop price", priceText], ["trailAmount", "distance", priceText],
  ];
  for (const [field, name, textOf] of terms) {
    const value = numbers[field];
    if (value === null || value === order[field]) continue;
    body[nameOf(field, Boolean(order.terms.trailPercent))] = field === "quantity" ? value : textOf(value);
    texts.push(`${name} ${textOf(order[field])} → ${textOf(value)}`);
  }
  if (timeInForce !== order.timeInForce) {
    body.timeInForce = timeInForce;
    texts.push(`valid ${TIMES[order.timeInForce]} → ${TIMES[timeInForce]}`.toLowerCase());
  }
  if (!texts.length) throw new Problem("Nothing is changed yet.");
  return { path: pathOf(order), body, text: `${sideText(order.side)} ${order.symbol}, ${texts.join(", ")}` };
}
