/** The levels of all indices in a strip, and one index with its candles and members. */

import { html, useEffect, useMemo, useState } from "./vendor/preact-htm.js";
import { CANDLES, CandleTable, Chart, INTERVALS, candleOf } from "./candle-chart.js";
import { isStale } from "./conditions.js";
import { select } from "./market.js";
import { countText, countedText, direction, moneyText, percentText, priceText, toUnits } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { zoneOf } from "./times.js";

const REFRESH_MS = 3_000;
const SILENT_MS = 5_000; // levels come each second
/** @type {never[]} */
const NONE = [];

/**
 * @typedef {import("./state.js").Index} Index
 * @typedef {{symbol: string, shares: number, freeFloatBps: number, price: string, weightPpm: number}} Member
 */

let silence = 0;

/** @param {any} message an INDICES */
export function onIndices({ indices }) {
  const found = indices.map((/** @type {any} */ each) => ({ ...each, level: toUnits(each.level), previousClose: toUnits(each.previousClose) }));
  store.set({ indices: found, areIndicesLate: false });
  clearTimeout(silence);
  if (found.length) silence = setTimeout(() => store.set({ areIndicesLate: true }), SILENT_MS);
}

/** @param {{index: Index}} props */
function Level({ index: { level, previousClose, stale } }) {
  return html`
    <span class="number">${moneyText(level)}</span>
    <span class=${`number ${direction(level - previousClose)}`}>${percentText(level, previousClose)}</span>
    ${stale && html`<span class="muted" title="A partition is silent, so some prices are out of date">stale</span>`}
  `;
}

export function IndexStrip() {
  const indices = useStore(store, (state) => state.indices);
  const shown = useStore(store, (state) => (state.view === "index" ? state.index : ""));
  const isLate = useStore(store, (state) => state.areIndicesLate || isStale(state));
  return indices.length > 0 && html`
    <nav class=${`index-strip ${isLate ? "late" : ""}`} aria-label=${isLate ? "Indices, out of date" : "Indices"}>
      ${indices.map((index) => html`
        <button type="button" key=${index.name} title=${index.title} aria-pressed=${index.name === shown}
          onClick=${() => store.set(index.name === shown ? { view: "trading" } : { view: "index", index: index.name })}>
          <b>${index.name}</b> <${Level} index=${index} />
        </button>
      `)}
    </nav>
  `;
}

/**
 * The latest answer to a path that is asked every few seconds, or null; and what went wrong.
 * @param {string} path
 * @returns {[any, string]}
 */
function useRefreshed(path) {
  const [known, setKnown] = useState({ path, answer: null, problem: "" });
  useEffect(() => {
    let timer = 0;
    let isWanted = true;
    const load = async () => {
      try {
        const answer = document.hidden ? null : await requestOnce("GET", path);
        if (isWanted && answer) setKnown({ path, answer, problem: "" });
      } catch (error) {
        if (isWanted) setKnown((old) => ({ path, answer: old.path === path ? old.answer : null, problem: messageOf(error) }));
      }
      if (isWanted) timer = setTimeout(load, REFRESH_MS);
    };
    void load();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [path]);
  return known.path === path ? [known.answer, known.problem] : [null, ""];
}

export function IndexView() {
  const index = useStore(store, (state) => state.indices.find((each) => each.name === state.index));
  return html`
    <main class="index-view">
      ${index ? html`<${Candles} index=${index} /><${Members} index=${index} />` : html`<p class="empty">This index has ended.</p>`}
    </main>
  `;
}

/** @param {{index: Index}} props */
function Candles({ index }) {
  const [interval, setIntervalName] = useState("1m");
  const [showsTable, setShowsTable] = useState(false);
  const isDaily = interval === "1d";
  const zone = useStore(store, (state) => (isDaily ? "UTC" : zoneOf(state)));
  const [answer, problem] = useRefreshed(`/v1/indices/${encodeURIComponent(index.name)}/history?interval=${interval}&limit=${CANDLES}`);
  const candles = useMemo(() => answer?.candles.map(candleOf) ?? NONE, [answer]);
  const kind = `${index.totalReturn ? "Total return" : "Price return"}, weighted by ${index.weighting === "PRICE" ? "price" : "free-float value"}.`;
  return html`
    <section class="panel candles" aria-labelledby="index-title">
      <header>
        <h2 id="index-title">${index.name} <span class="muted">${index.title}</span></h2>
        <div class="choices" role="group" aria-label="Length of a candle">
          ${Object.keys(INTERVALS).map((name) => html`
            <button type="button" aria-pressed=${name === interval} onClick=${() => setIntervalName(name)}>${name}</button>
          `)}
        </div>
        <button type="button" class="quiet" aria-pressed=${showsTable} onClick=${() => setShowsTable(!showsTable)}>Table</button>
      </header>
      <p class="summary">
        ${kind} Previous close ${moneyText(index.previousClose)}. Divisor ${index.divisor}.
        ${problem && candles.length > 0 && ` The candles may be out of date: ${problem}`}
      </p>
      <div class="body">
        ${showsTable
          ? html`<${CandleTable} candles=${candles} lines=${NONE} zone=${zone} isDaily=${isDaily} isIndex />`
          : html`<${Chart} symbol=${index.name} interval=${interval} zone=${zone} candles=${candles} lines=${NONE} onPoint=${() => {}} isIndex />`}
        ${!candles.length && html`<p class="empty over">${problem || (answer ? "No candles yet. They are made during market hours." : "Loading …")}</p>`}
      </div>
    </section>
  `;
}

/** @param {string} symbol */
function trade(symbol) {
  select(symbol);
  store.set({ view: "trading", tab: "chart" });
}

/** @param {{index: Index}} props */
function Members({ index }) {
  const [answer, problem] = useRefreshed(`/v1/indices/${encodeURIComponent(index.name)}`);
  const byValue = index.weighting === "VALUE";
  /** @param {Member} member */
  const cells = ({ symbol, shares, freeFloatBps, price, weightPpm }) => [
    html`<button type="button" class="quiet" title=${`Trade ${symbol}`} onClick=${() => trade(symbol)}>${symbol}</button>`,
    ...(byValue ? [countText(shares), `${freeFloatBps / 100} %`] : []),
    priceText(toUnits(price)),
    `${(weightPpm / 10_000).toFixed(2)} %`,
  ];
  return html`
    <section class="panel" aria-label="Members">
      <header><h2>${countedText(index.memberCount, "member")}</h2></header>
      ${problem && html`<p class="summary">The members may be out of date: ${problem}</p>`}
      <div class="body scrolls" tabindex="0">
        ${answer && html`
          <${Table} caption="Members, the heaviest first" rows=${answer.members} cells=${cells} keyOf=${(/** @type {Member} */ each) => each.symbol}
            heads=${["Symbol", ...(byValue ? ["~Shares#", "~Free float#"] : []), "Price#", "Weight#"]} />
        `}
      </div>
    </section>
  `;
}
