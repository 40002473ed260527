/** The state of the page and the requests of the operator. */

import { Refusal, isLoggedOut, request, requestOnce } from "../../web/page/requests.js";
import { Store } from "../../web/page/store.js";
import { otherTheme, savedTheme, showTheme } from "../../web/page/theme.js";

const REFRESH_MS = 1_000;
const NOTICE_MS = 9_000;
const NOTICES = 4;

/**
 * @typedef {{user: string, role: string}} Person
 * @typedef {{id: number, kind: "good" | "bad" | "plain", text: string}} Notice
 */

export const store = new Store({
  /** undefined: not known yet; null: nobody is logged in. @type {Person | null | undefined} */
  user: undefined,
  /** The answer of /v1/overview. @type {any} */
  overview: null,
  /** Why the overview is old. */
  problem: "",
  /** The list shows instruments whose symbol starts with this text. */
  find: "",
  /** The action that the dialog asks about. @type {import("./actions.js").Action | null} */
  action: null,
  /** @type {Notice[]} */
  notices: [],
  theme: savedTheme(),
});

let timer = 0;
let noticeId = 0;

export async function start() {
  showTheme(store.state.theme);
  if (await isLoggedOut()) return store.set({ user: null });
  await enter(await request("GET", "/v1/me"));
}

/**
 * @param {string} user
 * @param {string} password
 */
export async function logIn(user, password) {
  await enter(await request("POST", "/v1/login", { user, password }));
}

export async function logOut() {
  leave();
  await request("POST", "/v1/logout", {}).catch(() => null);
}

/** @param {Person} user */
async function enter(user) {
  store.set({ user });
  await refresh();
}

function leave() {
  clearTimeout(timer);
  store.set({ user: null, overview: null, action: null, problem: "" });
}

/** Read the state of the exchange now, and again after a while. */
export async function refresh() {
  clearTimeout(timer);
  const find = store.state.find;
  try {
    const overview = await requestOnce("GET", `/v1/overview?find=${encodeURIComponent(find)}`);
    if (find === store.state.find) store.set({ overview, problem: "" });
  } catch (error) {
    if (error instanceof Refusal && error.status === 401) return leave();
    store.set({ problem: messageOf(error) });
  }
  clearTimeout(timer); // of another call, meanwhile
  if (store.state.user) timer = setTimeout(refresh, document.hidden ? 10 * REFRESH_MS : REFRESH_MS);
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/** @param {string} find */
export function findInstruments(find) {
  store.set({ find });
  void refresh();
}

export function switchTheme() {
  store.set({ theme: otherTheme() });
}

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
