/** What keeps the user from trading, or makes the page's values old, in words. */

import { namedTime } from "./times.js";

/**
 * @typedef {import("./notices.js").Banner} Banner
 * @typedef {import("./state.js").State} State
 */

const COLLECTS = "Orders are collected for the auction. Those that must trade at once are rejected.";
const QUEUES = "New orders wait for the next opening, and can be changed or cancelled until then. Those that must trade at once are rejected.";

/** Of each state of an instrument: its name, the end of the banner's title, and its effect. @type {Record<string, string[]>} */
export const STATES = {
  TRADING: ["Trading"],
  PRE_OPEN: ["Pre-open", "is in the pre-open", COLLECTS],
  OPENING_AUCTION: ["Auction", "is in the opening auction", COLLECTS],
  CLOSING_AUCTION: ["Auction", "is in the closing auction", COLLECTS],
  AUCTION_CALL: ["Auction", "is in an auction", COLLECTS],
  HALTED: ["Halted", "is halted", "New orders and changes are rejected. Open orders stay and can be cancelled."],
  CLOSED: ["Closed", "is closed", "New orders and changes are rejected. Open orders can be cancelled."],
  EMERGENCY_CLOSED: ["Closed", "is closed in an emergency", "Its open orders are cancelled, and new ones are rejected."],
};

/** The same for the statuses of a party. @type {Record<string, string[]>} */
const STATUSES = {
  HALTED: ["Halted", "is halted", "Open orders are cancelled, and new ones are rejected."],
  SUSPENDED: ["Suspended", "is suspended", "New orders are rejected. Open orders stay, and can be reduced or cancelled."],
  REDUCING: ["Reduce only", "may only reduce positions", "All other orders are rejected."],
};

const UNTIL_APPROVED = "You can trade and withdraw once it is approved.";

/** The same for an account whose verification is not ACTIVE. @type {Record<string, string[]>} */
const VERIFICATIONS = {
  SUBMITTED: ["Not verified", "is not verified yet", `Your KYC check is in progress. ${UNTIL_APPROVED}`],
  ACTION_REQUIRED: ["Not verified", "needs more details for its KYC check", `Follow the request that you have received, or contact the exchange's operator. ${UNTIL_APPROVED}`],
  APPROVAL_PENDING: ["Not verified", "is waiting for KYC approval", UNTIL_APPROVED],
  REJECTED: ["Not approved", "has not been approved", "It cannot trade. Contact the exchange's operator."],
  ACCOUNT_CLOSED: ["Account closed", "is closed", "It cannot trade. Its history and statements remain available."],
};

/**
 * The banners, the most severe first. `label` is the short form for the header.
 * @param {State} state
 * @returns {(Banner & {label: string})[]}
 */
export function conditionsOf({ user, outage, status, connected, wasConnected, symbol, portfolio }) {
  /** @type {(Banner & {label: string})[]} */
  const found = [];
  /** @param {Banner["kind"]} kind @param {string} label @param {string} title @param {string} text */
  const add = (kind, label, title, text) => found.push({ kind, label, title, text });
  if (outage) {
    const since = `Since ${namedTime(outage.sinceMs)} this page cannot enter or cancel orders, and its values are old. Your open orders stay and can trade.`;
    if (outage.isSilent) add("bad", "No connection", "The gateway does not answer", since);
    else add("bad", "Unavailable", "The gateway is out of service", `${outage.text[0].toUpperCase()}${outage.text.slice(1)} ${since}`);
    return found;
  }
  const missing = status?.missingPartitions ?? [];
  if (status && missing.length && missing.length !== status.partitions) {
    const [which, isOwn] = [`${missing.length > 1 ? "Partitions" : "Partition"} ${missing.join(" and ")}`, missing.includes(Number(status.partition))];
    const effect = isOwn ? `Orders in ${symbol} can be neither entered nor cancelled, and its open orders stay. Instruments of other partitions trade.` : `${symbol} trades as usual.`;
    add(isOwn ? "bad" : "plain", isOwn ? "Unavailable" : "", `${which} ${missing.length > 1 ? "are" : "is"} unavailable`,
      `${effect} Balances, positions and lists are not complete.`);
  } else if (portfolio?.isPartial) {
    add("plain", "", "Balances and positions are not complete", "They lack a partition that was unavailable.");
  }
  if (status && !status.hasLeader && missing.length === (status.partitions ?? 0)) {
    add("bad", "Unavailable", "The exchange is unavailable", "The gateway reaches no leader, so orders can be neither entered nor cancelled. Your open orders stay.");
  }
  if (status?.isDiskNearlyFull) {
    add("bad", "No new orders", "A disk of the exchange is nearly full", "New orders are rejected. Open orders stay, and can be reduced or cancelled.");
  }
  const verification = VERIFICATIONS[status?.verification ?? ""];
  if (verification) add("bad", verification[0], `Your account ${verification[1]}`, verification[2]);
  if (status?.round?.isOver) {
    add("plain", "Round over", `Round ${status.round.number} is over`, "Your open orders are cancelled, and the ranking is final. You can trade again when the next round starts.");
  }
  for (const { scope, name, symbol: only, status: which } of status?.restrictions ?? []) {
    if (status?.round?.isOver && scope === "account" && !only) continue; // the end of a round halts the teams
    if (only && only !== symbol) continue;
    if (portfolio?.call && which === "REDUCING") continue; // the banner of the call says it
    const [label, is, effect] = STATUSES[which];
    const who = scope === "everybody" ? "Everybody" : `${scope[0].toUpperCase()}${scope.slice(1)} ${name}`;
    add("bad", label, `${who} ${is}${only && ` in ${only}`}`, effect);
  }
  for (const { symbol: only, lacking, date, isRestricted } of status?.closeOuts ?? []) {
    if (only !== symbol) continue;
    const effect = isRestricted
      ? `They were due by ${date}. Until you have them, a sale beyond your shares needs a locate.`
      : `Buy, deposit or borrow them. From ${date} on, a fail can restrict your short sales.`;
    add("bad", "Fail", `Your account has failed to deliver ${lacking} ${only}`, effect);
  }
  if (portfolio?.call) add("bad", "Call", "Your account has a margin call and may only reduce positions", portfolio.call);
  if (status?.instrument?.symbol === symbol && status.instrument.state !== "TRADING") {
    const { state, reason, isHeld, until, queuesOrders } = status.instrument;
    const [label, is, usualEffect] = STATES[state];
    const effect = queuesOrders ? QUEUES : usualEffect;
    const why = reason === "LUDP" ? "The market has moved beyond the price band. " : "";
    const next = until ? ` This lasts at least until ${namedTime(until)}.` : !isHeld && status.nextPhase
      ? ` Next in the schedule: ${STATES[status.nextPhase.state][0].toLowerCase()} at ${namedTime(status.nextPhase.timestamp)}.` : "";
    add(effect === COLLECTS || queuesOrders ? "plain" : "bad", label, `${symbol} ${is}${reason && ` (${reason})`}`, why + effect + next);
  }
  if (wasConnected && !connected) {
    add("plain", "", "The stream is interrupted", "Prices and lists are old until the page has connected again.");
  } else if (status && !status.hasMarketData) {
    add("plain", "", "Market data is interrupted", "Prices, ladder and charts are old. Orders are not affected.");
  }
  if (user?.role === "viewer") add("plain", "", "You are a viewer", "You can see the account's orders, but not enter or cancel them.");
  return found;
}

/**
 * Whether the prices on the page may be old.
 * @param {State} state
 */
export function isStale({ outage, status, connected, wasConnected }) {
  return outage !== null || (wasConnected && !connected) || status?.hasMarketData === false || status?.hasLeader === false;
}
