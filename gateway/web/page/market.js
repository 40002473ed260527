/** Instruments and their prices. The page follows only the instruments that it shows. */

import { useEffect } from "./vendor/preact-htm.js";
import { toUnits } from "./numbers.js";
import { request, requestOnce } from "./requests.js";
import { saveTexts, savedTexts } from "./saved.js";
import { EMPTY_TICKET, lastingFields, store } from "./state.js";
import { useStore } from "./store.js";
import { loadExchangeZone } from "./times.js";

const FOLLOW_MS = 80; // rows that only scroll past are not followed
const CLOSE_AGE_MS = 60_000; // a new day or a split changes a close
const CLOSES_PER_REQUEST = 200;
const TITLE = document.title;

/** The number of components that show each instrument. @type {Map<string, number>} */
const shown = new Map();
/** When the close of an instrument was asked for. @type {Map<string, number>} */
const closesAsked = new Map();
/** @type {import("./stream.js").Stream | null} */
let stream = null;
let timer = 0;

/** @param {import("./stream.js").Stream | null} next null at a logout */
export function followOn(next) {
  stream = next;
  closesAsked.clear();
}

export async function loadInstruments() {
  const [answer] = await Promise.all([request("GET", "/v1/instruments"), loadExchangeZone()]);
  /** @type {Map<string, import("./state.js").Instrument>} */
  const instruments = new Map();
  for (const each of answer.instruments) {
    instruments.set(each.symbol, {
      symbol: each.symbol,
      name: each.name ?? "",
      tick: toUnits(each.tickSize) || 100,
      lot: each.lotSize || 1,
      most: each.maxQuantity,
      reference: toUnits(each.referencePrice) ?? 0,
      bandBps: each.priceBandBps ?? 0,
      waitMs: each.delayMs ?? each.batchMs ?? 0,
    });
  }
  store.set({ instruments, favourites: savedFavourites() });
  if (!store.state.symbol) selectFromAddress();
  if (store.state.symbol) return;
  const first = await firstSymbol();
  if (!store.state.symbol) select(first); // the user may have chosen one meanwhile
}

/** The first favourite, or else the first instrument that has a price, or else the first of all. */
async function firstSymbol() {
  const symbols = listedSymbols(store.state);
  if (symbols.length < 2 || store.state.favourites.includes(symbols[0])) return symbols[0] ?? "";
  try {
    const { quotes } = await requestOnce("GET", "/v1/quotes");
    const priced = new Set();
    for (const each of quotes) if (each.last ?? each.bid ?? each.ask) priced.add(each.symbol);
    return symbols.find((each) => priced.has(each)) ?? symbols[0];
  } catch {
    return symbols[0]; // the page works without market data
  }
}

function favouritesKey() {
  return `favourites of ${store.state.user?.user}`;
}

/** Another tab may have changed them. */
function savedFavourites() {
  return savedTexts(favouritesKey()) ?? store.state.favourites;
}

/** @param {string} symbol */
export function toggleFavourite(symbol) {
  const others = savedFavourites().filter((each) => each !== symbol);
  const favourites = store.state.favourites.includes(symbol) ? others : [...others, symbol];
  saveTexts(favouritesKey(), favourites);
  store.set({ favourites });
}

/**
 * All symbols in the order of the list: the favourites, then the others.
 * @param {Pick<import("./state.js").State, "instruments" | "favourites">} state
 */
export function listedSymbols({ instruments, favourites }) {
  return [...new Set([...favourites.filter((each) => instruments.has(each)), ...instruments.keys()])];
}

export function selectFromAddress() {
  select(new URLSearchParams(`s=${location.hash.slice(1)}`).get("s") ?? "");
}

/**
 * Show an instrument. The ticket loses its prices and conditions, which were for another one.
 * @param {string} symbol
 */
export function select(symbol) {
  const { instruments, ticket } = store.state;
  if (!instruments.has(symbol) || symbol === store.state.symbol) return;
  history.replaceState(null, "", `#${encodeURIComponent(symbol)}`);
  document.title = `${symbol} – ${TITLE}`;
  store.set({ symbol, book: null, ticket: { ...EMPTY_TICKET, ...lastingFields(ticket) } });
  follow();
}

/**
 * Go to the next instrument in the list, or back.
 * @param {number} steps
 */
export function selectNext(steps) {
  const symbols = listedSymbols(store.state);
  select(symbols[(symbols.indexOf(store.state.symbol) + steps + symbols.length) % symbols.length]);
}

/**
 * Follow instruments while a component is shown.
 * @param {string[]} symbols
 */
export function useTicks(symbols) {
  useEffect(() => {
    count(symbols, 1);
    return () => count(symbols, -1);
  }, [symbols.join()]);
}

/**
 * The last price of an instrument, which is followed while the component is shown.
 * @param {string} symbol
 */
export function useLastPrice(symbol) {
  useTicks([symbol]);
  return useStore(store, (state) => state.quotes[symbol]?.last ?? null);
}

/**
 * @param {string[]} symbols
 * @param {number} change
 */
function count(symbols, change) {
  for (const symbol of symbols) {
    const components = (shown.get(symbol) ?? 0) + change;
    if (components) shown.set(symbol, components);
    else shown.delete(symbol);
  }
  clearTimeout(timer);
  timer = setTimeout(follow, FOLLOW_MS);
}

/** @type {Set<string>} */
let followed = new Set();

function follow() {
  const { symbol, quotes } = store.state;
  if (!stream || !symbol) return;
  followed = new Set([symbol, ...shown.keys()]);
  stream.follow({ symbols: [...followed], books: [symbol] });
  // A quote that is no longer followed would become stale.
  store.set({ quotes: Object.fromEntries(Object.entries(quotes).filter(([each]) => followed.has(each))) });
  void loadCloses();
}

/** Load the closes of the followed instruments, where they are missing or old. */
export async function loadCloses() {
  const nowMs = performance.now();
  const symbols = [...followed]
    .filter((symbol) => nowMs - (closesAsked.get(symbol) ?? -Infinity) > CLOSE_AGE_MS)
    .slice(0, CLOSES_PER_REQUEST);
  if (!symbols.length) return;
  for (const symbol of symbols) closesAsked.set(symbol, nowMs);
  try {
    const answer = await requestOnce("GET", `/v1/closes?symbols=${encodeURIComponent(symbols.join())}`);
    const closes = { ...store.state.closes };
    for (const { symbol, close } of answer.closes) closes[symbol] = toUnits(close) ?? 0;
    store.set({ closes });
  } catch {
    for (const symbol of symbols) closesAsked.delete(symbol); // the next status asks again
  }
}

/** @param {any} tick */
export function onTick(tick) {
  if (!followed.has(tick.symbol)) return;
  const { bidSize, askSize, volume, tradingState } = tick;
  const [last, bid, ask] = [tick.price, tick.bid, tick.ask].map(toUnits);
  store.set({ quotes: { ...store.state.quotes, [tick.symbol]: { last, bid, bidSize, ask, askSize, volume, tradingState } } });
}

/** @param {any} book */
export function onBook(book) {
  if (book.symbol !== store.state.symbol) return;
  const [bids, asks] = [book.bids, book.asks].map((levels) =>
    levels.map((/** @type {[string, number, number]} */ [price, quantity, orders]) => (
      { price: toUnits(price) ?? 0, quantity, orders }
    )));
  store.set({ book: { symbol: book.symbol, bids, asks } });
}
