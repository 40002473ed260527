/** One login: its start and end, its stream, and the question whether the user can trade. */

import { checkPush, ownDestination, stopPush } from "./device.js";
import { onIndices } from "./indices.js";
import { LOGIN_ENDED, endLogin } from "./login.js";
import { followOn, loadCloses, loadInstruments, onBook, onTick } from "./market.js";
import { dismissAll, notify } from "./notices.js";
import { orders, resetOrders } from "./orders.js";
import { refreshPortfolio } from "./portfolio.js";
import { Refusal, abandonRequests, isLoggedOut, messageOf, requestOnce, sendOrdersOn, whenLoggedOut } from "./requests.js";
import { OF_A_LOGIN, store } from "./state.js";
import { Stream } from "./stream.js";
import { showTheme } from "./theme.js";
import { loadExchangeZone } from "./times.js";

const STATUS_MS = 1_500;
const STATUS_ANSWER_MS = 5_000;
const STOP_PUSH_MS = 3_000;
const PUSH_ENDED = "The browser has turned off notifications on this device. Add it again under Notifications.";

/** @type {Stream | null} */
let stream = null;
let timer = 0;
let questions = 0;
let loadsInstruments = false;

export async function start() {
  showTheme(store.state.theme);
  // Several requests may find the end at once. The later ones must keep the reason.
  whenLoggedOut(() => leave(store.state.user ? LOGIN_ENDED : store.state.loginReason));
  // A phone stops the page in the background, with its timers, and shows it again as it was.
  document.addEventListener("visibilitychange", () => document.hidden || wake());
  document.addEventListener("resume", wake);
  addEventListener("online", wake);
  await resume();
}

function wake() {
  stream?.wake();
  if (stream) refreshPortfolio(0);
}

/** Continue with the login that the browser has. */
export async function resume() {
  try {
    enter(await requestOnce("GET", "/v1/me"));
  } catch (error) {
    leave(isLoggedOut(error) ? "" : messageOf(error));
  }
}

/**
 * @param {string} user
 * @param {string} password
 * @param {string} code
 */
export async function logIn(user, password, code) {
  enter(await requestOnce("POST", "/v1/login", { user, password, code }));
}

export async function logOut() {
  // A late answer would remove the cookie of the next login, so the form waits for it.
  disconnect();
  store.set({ user: undefined });
  // The browser asks its push service, which must not hold up the logout.
  if (ownDestination()) await Promise.race([stopPush().catch(() => null), new Promise((done) => setTimeout(done, STOP_PUSH_MS))]);
  leave(await endLogin());
}

/** @param {import("./state.js").User} user */
function enter(user) {
  store.set({ ...OF_A_LOGIN, user, loginReason: "" });
  if (user.pending) return;
  checkPush(user.user).then((hasEnded) => hasEnded && notify("bad", PUSH_ENDED), () => null);
  if (user.firm) return void loadExchangeZone(); // a risk user has no orders and no stream
  stream = new Stream({ onMessage, onConnected, resync: () => orders.reload(), forget });
  followOn(stream);
  sendOrdersOn(stream);
  void refreshInstruments();
  void refreshStatus();
}

/** @param {string} loginReason */
function leave(loginReason) {
  disconnect();
  store.set({ ...OF_A_LOGIN, user: null, loginReason });
}

function disconnect() {
  abandonRequests();
  clearTimeout(timer);
  stream?.close();
  stream = null;
  followOn(null);
  sendOrdersOn(null);
  resetOrders();
  dismissAll();
}

function forget() {
  orders.forget();
  store.set({ restarts: store.state.restarts + 1 });
}

/** @param {any} message */
function onMessage(message) {
  if (message.type === "TICK") onTick(message);
  else if (message.type === "BOOK") onBook(message);
  else if (message.type === "INDICES") onIndices(message);
  else if (message.type === "ORDER_UPDATE") orders.onUpdate(message);
  else if (message.type === "CALL_UPDATE") onCall(message);
}

/** @param {any} update a CALL_UPDATE */
function onCall({ call }) {
  if (!call) notify("good", "The margin call of your account has ended.");
  refreshPortfolio(0);
  void refreshStatus();
}

/** @param {boolean} connected */
function onConnected(connected) {
  store.set({ connected, wasConnected: store.state.wasConnected || connected });
  void refreshStatus(); // a login that has ended looks like a lost connection
}

async function refreshInstruments() {
  if (loadsInstruments) return;
  loadsInstruments = true;
  await loadInstruments().catch(() => null); // the next status asks again
  loadsInstruments = false;
}

/** Ask what blocks orders, now and again after a while. */
export async function refreshStatus() {
  if (!stream) return;
  clearTimeout(timer);
  const question = ++questions;
  const { symbol, user } = store.state;
  try {
    const query = symbol && `?symbol=${encodeURIComponent(symbol)}`;
    const status = await requestOnce("GET", `/v1/trading-status${query}`, undefined, STATUS_ANSWER_MS);
    if (question !== questions) return;
    // All tabs of a browser share the cookie, and this one would trade for another account.
    if (status.user !== user?.user) return leave(`${status.user} has logged in to this browser. Log in again.`);
    // Without a leader, only that is known.
    const known = status.hasLeader ? null : store.state.status;
    store.set({ status: { ...status, ...(known && { isCounted: known.isCounted }) }, outage: null });
    if (status.hasLeader && status.instruments !== store.state.instruments.size) void refreshInstruments();
    if (status.hasLeader) void loadCloses();
  } catch (error) {
    if (question !== questions || isLoggedOut(error)) return;
    if (!(error instanceof Refusal)) throw error;
    const sinceMs = store.state.outage?.sinceMs ?? Date.now();
    if (error.status !== 429) store.set({ outage: { isSilent: error.isInDoubt, text: messageOf(error), sinceMs } });
  }
  timer = setTimeout(() => void refreshStatus(), STATUS_MS);
}
