/** The total value of the account over time. */

import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";
import { UNITS, countedText, direction, moneyText } from "./numbers.js";
import { messageOf, request } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { shownTime } from "./times.js";

/** @type {Record<string, string>} */
const PERIODS = { Day: "1D&timeframe=1Min", Week: "1W&timeframe=15Min", Month: "30D&timeframe=1H", All: "all" };
const REFRESH_MS = 60_000;
const AFTER_CHANGE_MS = 5_000;
const NO_STORE = 422;

/** @typedef {{timeMs: number, value: number}} Point */

/**
 * The first point is the value before the period, and each other one that at the end of a window.
 * @param {string} period
 * @returns {Promise<{points: Point[], profit: number, isDaily: boolean}>}
 */
async function load(period) {
  const found = await request("GET", `/v2/account/portfolio/history?period=${PERIODS[period]}&intraday_reporting=continuous&pnl_reset=no_reset`);
  const points = [found.base_value, ...found.equity].map((value, at) => (
    { timeMs: found.timestamp[Math.max(at - 1, 0)] * 1000, value: Math.round(value * UNITS) }));
  return { points, profit: Math.round((found.profit_loss.at(-1) ?? 0) * UNITS), isDaily: found.timeframe === "1D" };
}

/** @param {{resets: string[]}} props the times of the account's resets */
export function ValueHistory({ resets }) {
  const [period, setPeriod] = useState("Day");
  const [history, setHistory] = useState(/** @type {Awaited<ReturnType<typeof load>> | null} */ (null));
  const [problem, setProblem] = useState("");
  const total = useStore(store, (state) => state.portfolio?.totalValue);
  const hasChanged = useRef(false);
  useEffect(() => void (hasChanged.current = true), [total]);
  useEffect(() => {
    let [isShown, timer, loadedMs] = [true, 0, -Infinity];
    const refresh = async () => {
      if (!document.hidden && (hasChanged.current || performance.now() - loadedMs > REFRESH_MS)) {
        [hasChanged.current, loadedMs] = [false, performance.now()];
        const [found, error] = await load(period).then((each) => [each, null], (each) => [null, each]);
        if (!isShown) return;
        setHistory(found);
        setProblem(!error ? "" : error.status === NO_STORE ? "This exchange keeps no history of values." : `No history: ${messageOf(error)}`);
      }
      timer = setTimeout(refresh, AFTER_CHANGE_MS);
    };
    setHistory(null);
    void refresh();
    return () => {
      isShown = false;
      clearTimeout(timer);
    };
  }, [period, resets.length]);
  return html`
    <div class="value-history">
      <div class="ends">
        <span role="group" aria-label="Period">${Object.keys(PERIODS).map((name) => html`
          <button type="button" class="quiet" aria-pressed=${name === period} onClick=${() => setPeriod(name)}>${name}</button>
        `)}</span>
        ${history && html`<span>${resets.length ? "P&L across resets" : "P&L"} <strong class=${direction(history.profit)}>${moneyText(history.profit, true)}</strong></span>`}
      </div>
      ${history && history.points.length > 1 ? html`<${Curve} points=${history.points} isDaily=${history.isDaily} resets=${resets} />`
        : html`<p class="empty">${problem || (history ? "No values in this period yet." : "Loading …")}</p>`}
      ${resets.length > 0 && html`
        <p class="muted">${countedText(resets.length, "reset")} (dashed), the last at ${shownTime(resets[resets.length - 1]).slice(0, 16)}. A reset is no profit or loss. Only the daily P&L starts again at 0.</p>
      `}
    </div>
  `;
}

/** @param {{points: Point[], isDaily: boolean, resets: string[]}} props */
function Curve({ points, isDaily, resets }) {
  const [pointed, setPointed] = useState(-1);
  const [values, last] = [points.map((each) => each.value), points.length - 1];
  const [low, high] = [Math.min(...values), Math.max(...values)];
  /** @param {number} at */
  const x = (at) => (100 * at) / last;
  /** @param {number} at */
  const time = (at) => shownTime(points[at].timeMs).slice(0, isDaily ? 10 : 16);
  const line = values.map((value, at) => `${x(at)},${high > low ? 96 - (92 * (value - low)) / (high - low) : 50}`).join(" ");
  const windows = resets.map((each) => points.filter((point) => point.timeMs <= Date.parse(each)).length - 1).filter((at) => at > 0);
  /** @param {PointerEvent} event */
  const point = (event) => {
    const { left, width } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    setPointed(Math.round((last * (event.clientX - left)) / width));
  };
  return html`
    <p class="ends">${points[pointed] ? html`<span>${time(pointed)}</span><strong>${moneyText(values[pointed])}</strong>`
      : html`<span>Low ${moneyText(low)}</span><span>High ${moneyText(high)}</span>`}</p>
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=${`Total value from ${moneyText(values[0])} to ${moneyText(values[last])}`}
      onPointerDown=${point} onPointerMove=${point} onPointerLeave=${() => setPointed(-1)}>
      <polygon points=${`0,100 ${line} 100,100`} />
      <polyline points=${line} />
      ${windows.map((at) => html`<path class="reset" d=${`M${x(at - 0.5)} 0v100`} />`)}
      ${points[pointed] && html`<path d=${`M${x(pointed)} 0v100`} />`}
    </svg>
    <p class="ends"><span>${time(0)}</span><span>${time(last)}</span></p>
  `;
}
