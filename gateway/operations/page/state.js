/** The state of the page and the requests of the operator. */

import { LOGIN_ENDED, endLogin } from "../../web/page/login.js";
import { abandonRequests, isLoggedOut, messageOf, requestOnce, whenLoggedOut } from "../../web/page/requests.js";
import { Store } from "../../web/page/store.js";
import { savedTheme, showTheme } from "../../web/page/theme.js";
import { setExchangeZone } from "../../web/page/times.js";
import { addressOf, presentPlace, queryText } from "./address.js";

const REFRESH_MS = 1_000;
const ANSWER_MS = 8_000;
const FRESH_MS = 6_000;
const TYPING_MS = 150;
export const FIND_LENGTH = 64;

/** The overall states. Each has a sign, so that no colour stands alone. */
export const LEVELS = {
  ok: { sign: "✓", name: "Trading" },
  closed: { sign: "○", name: "Not open" },
  degraded: { sign: "!", name: "Needs attention" },
  down: { sign: "✕", name: "No trading" },
  unknown: { sign: "?", name: "State unknown" },
};

/** The views by the start of their addresses. */
export const VIEWS = {
  "": "Overview", instruments: "Instruments", accounts: "Accounts", signups: "Sign-ups", sessions: "Sessions",
  orders: "Orders", trades: "Trades", clearing: "Clearing", compliance: "Compliance", audit: "Audit trail", nodes: "Nodes",
};

/** The parameter of /v1/overview that the search field of a view fills. */
const SEARCHED = { instruments: "find", sessions: "session", audit: "action" };

/** @typedef {{user: string, role: string, pending?: string}} Person */

/** The part of the state that a logout resets. */
const OF_A_LOGIN = {
  /** The answer of /v1/overview. @type {any} */
  overview: null,
  /** Why the overview is old. */
  problem: "",
  /** The action that the dialog asks about. @type {import("./actions.js").Action | null} */
  action: null,
};

export const store = new Store({
  ...OF_A_LOGIN,
  /** undefined: not known yet; null: nobody is logged in. @type {Person | null | undefined} */
  user: undefined,
  /** Why the login form appears. */
  loginReason: "",
  theme: savedTheme(),
  place: presentPlace(),
  /** Counts the calls of `reload`. */
  loads: 0,
});

let timer = 0;
let questions = 0;
let answeredMs = 0;

export async function start() {
  showTheme(store.state.theme);
  addEventListener("hashchange", followAddress);
  document.addEventListener("visibilitychange", checkAge);
  setInterval(checkAge, REFRESH_MS);
  // Several requests may find the end at once. The later ones must keep the reason.
  whenLoggedOut(() => leave(store.state.user ? LOGIN_ENDED : store.state.loginReason));
  await resume();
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
  abandonRequests();
  store.set({ user: undefined });
  leave(await endLogin());
}

/** @param {Person} user */
function enter(user) {
  store.set({ user, loginReason: "" });
  showTitle();
  void refresh();
}

/** @param {string} loginReason */
function leave(loginReason) {
  abandonRequests();
  store.set({ ...OF_A_LOGIN, user: null, loginReason });
  showTitle();
}

/** Read the state of the exchange now, and again after a while. */
export async function refresh() {
  clearTimeout(timer);
  const { user, place } = store.state;
  if (!user || user.pending) return;
  const question = ++questions;
  try {
    const key = /** @type {Record<string, string>} */ (SEARCHED)[place.view];
    const query = key && !place.name ? queryText({ [key]: place.query.find?.trim().slice(0, FIND_LENGTH) }) : "";
    const overview = await requestOnce("GET", `/v1/overview${query}`, undefined, ANSWER_MS);
    if (question !== questions) return;
    // All tabs of a browser share the cookie, and this one would act under another name.
    if (overview.user !== user.user) return leave(`${overview.user} has logged in to this browser. Log in again.`);
    answeredMs = Date.now();
    setExchangeZone(overview.timeZone);
    store.set({ overview, problem: "" });
  } catch (error) {
    if (question !== questions || isLoggedOut(error)) return;
    store.set({ problem: messageOf(error) });
  }
  showTitle();
  clearTimeout(timer);
  timer = setTimeout(refresh, REFRESH_MS * (document.hidden ? 2 : 1));
}

/** Values also grow old while a request is under way, and while the computer sleeps. */
function checkAge() {
  const { overview, problem } = store.state;
  if (!overview || problem || Date.now() - answeredMs < FRESH_MS) return;
  store.set({ problem: "The server does not answer." });
  showTitle();
}

/**
 * The overall state. It is never that of old values.
 * @param {{overview: any, problem: string}} state
 * @returns {keyof typeof LEVELS}
 */
export function levelOf({ overview, problem }) {
  return problem || !overview ? "unknown" : overview.state.level;
}

/** Not done by a component, because a tab in the background draws nothing. */
function showTitle() {
  const { user, place } = store.state;
  const { sign, name } = LEVELS[levelOf(store.state)];
  const list = Object.hasOwn(VIEWS, place.view) ? VIEWS[/** @type {keyof typeof VIEWS} */ (place.view)] : "";
  const view = place.name ? `${list.replace(/s$/, "")} ${place.name}` : list;
  document.title = user ? [`${sign} ${name}`, place.view && view, "Operations"].filter(Boolean).join(" · ") : "Operations";
}

function followAddress() {
  store.set({ place: presentPlace() });
  showTitle();
  questions++; // the answer under way is for another place
  clearTimeout(timer);
  timer = setTimeout(refresh, TYPING_MS);
}

/**
 * Change values in the address of the present view, without a new entry in the browser's history.
 * @param {Record<string, string>} values
 */
export function adjust(values) {
  const { view, name, query } = store.state.place;
  history.replaceState(null, "", addressOf(view, name, { ...query, ...values }));
  followAddress();
}

/** Read all that is shown again: an action has changed something, or the user asks for it. */
export function reload() {
  store.set({ loads: store.state.loads + 1 });
  void refresh();
}
