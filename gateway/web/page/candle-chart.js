/** Candles with volume and indicators, and the same as a table. */

import {
  CandlestickSeries, ColorType, CrosshairMode, HistogramSeries, LineSeries, TickMarkType, createChart,
} from "./vendor/lightweight-charts.js";
import { html, useEffect, useMemo, useRef, useState } from "./vendor/preact-htm.js";
import { ChartOrders } from "./chart-orders.js";
import { INDICATORS } from "./indicators.js";
import { UNITS, countText, priceText, toAverage, toUnits } from "./numbers.js";
import { messageOf, request } from "./requests.js";
import { saveTexts, savedTexts } from "./saved.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { colour } from "./theme.js";
import { zoneOf } from "./times.js";
import { clockText, startOf } from "./zones.js";

export const INTERVALS = { "1m": 60, "5m": 300, "15m": 900, "1h": 3600, "1d": 86_400 };
const REFRESH_MS = 3_000;
export const CANDLES = 500;
const LABELS_PX = 100; // labels of the user's orders stand left of the price scale
const CANDLE_PX_MIN = 7;
const CANDLE_PX_MAX = 22;
const DAY_CANDLES_MAX = 1_000; // with CANDLES, all minutes of a day of 25 hours
const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/**
 * @typedef {{time: number, open: number, high: number, low: number, close: number, volume: number,
 *   vwap: number}} Candle
 * @typedef {import("./indicators.js").Indicator & {values: (number | null)[]}} Line
 */

/** @param {any} found @returns {Candle} */
export function candleOf(found) {
  const [open, high, low, close] = [found.open, found.high, found.low, found.close].map(
    (text) => toUnits(text) ?? 0,
  );
  return { time: Date.parse(found.timestamp) / 1000, open, high, low, close, volume: found.volume ?? 0, vwap: toAverage(found.vwap) ?? close };
}

/**
 * The candles from midnight up to one that starts at `time`.
 * @param {string} path
 * @param {number} time
 * @param {string} zone
 * @returns {Promise<Candle[]>}
 */
async function earlierOfDay(path, time, zone) {
  const [from, to] = [startOf(clockText(time * 1000, zone).slice(0, 10), zone), time * 1000].map((atMs) => new Date(atMs).toISOString());
  return from < to ? (await request("GET", `${path}&from=${from}&to=${to}&limit=${DAY_CANDLES_MAX}`)).candles.map(candleOf) : [];
}

export function CandleChart() {
  const symbol = useStore(store, (state) => state.symbol);
  const restarts = useStore(store, (state) => state.restarts);
  const [interval, setIntervalName] = useState(/** @type {keyof typeof INTERVALS} */ ("1m"));
  const [showsTable, setShowsTable] = useState(false);
  const [candles, setCandles] = useState(/** @type {Candle[]} */ ([]));
  const [pointed, setPointed] = useState(-1);
  const [problem, setProblem] = useState("");
  const [chosen, setChosen] = useState(() => savedTexts("indicators") ?? ["MA 20", "VWAP"]);
  const exchangeZone = useStore(store, (state) => state.exchangeZone);
  const company = useStore(store, (state) => state.instruments.get(state.symbol)?.name);
  const last = useStore(store, (state) => state.quotes[state.symbol]?.last ?? null);
  const isDaily = interval === "1d";
  const zone = useStore(store, (state) => (isDaily ? "UTC" : zoneOf(state))); // a daily candle has its date as midnight UTC
  /** @type {Line[]} */
  const lines = useMemo(() => INDICATORS.filter(({ name, isIntraday }) => chosen.includes(name) && !(isIntraday && isDaily))
    .map((each) => ({ ...each, values: each.of(candles, exchangeZone) })), [candles, chosen, isDaily]);
  /** @param {string[]} names */
  const choose = (names) => {
    saveTexts("indicators", names);
    setChosen(names);
  };
  const newest = useRef(candles);
  newest.current = candles;

  useEffect(() => {
    if (!symbol) return;
    let stopped = false;
    setCandles([]);
    setPointed(-1);
    setProblem("");
    const path = `/v1/history/${encodeURIComponent(symbol)}?interval=${interval}`;
    /** @param {number} limit */
    const load = async (limit) => {
      try {
        const answer = await request("GET", `${path}&limit=${limit}`);
        /** @type {Candle[]} */
        let found = answer.candles.map(candleOf);
        // The known candles may end before these start. The VWAP needs all of a day.
        const startsAgain = found.length === CANDLES;
        if (startsAgain && !isDaily) found = [...await earlierOfDay(path, found[0].time, exchangeZone), ...found];
        if (stopped) return;
        const first = startsAgain ? 0 : found[0]?.time ?? Infinity;
        setCandles([...newest.current.filter((each) => each.time < first), ...found]);
        setProblem(found.length || newest.current.length ? "" : "No trades yet.");
      } catch (error) {
        if (!stopped) setProblem(messageOf(error));
      }
    };
    const soon = setTimeout(() => void load(CANDLES), 60); // not for each instrument while J is held
    let volume = store.state.quotes[symbol]?.volume;
    let loads = 0;
    const timer = setInterval(() => {
      const now = store.state.quotes[symbol]?.volume;
      if (now !== volume) loads = 2; // a trade reaches the candles up to a second after its tick
      // After a lost connection or a sleeping computer, more than the last candles are missing.
      const missing = (Date.now() / 1000 - (newest.current.at(-1)?.time ?? 0)) / INTERVALS[interval];
      if (loads-- > 0) void load(Math.min(CANDLES, 3 + Math.max(0, Math.floor(missing))));
      volume = now;
    }, REFRESH_MS);
    return () => {
      stopped = true;
      clearTimeout(soon);
      clearInterval(timer);
    };
  }, [symbol, interval, restarts, exchangeZone]);

  const shownAt = candles[pointed] ? pointed : candles.length - 1;
  const shown = candles[shownAt] && atLast(candles[shownAt], shownAt === candles.length - 1 ? last : null);
  return html`
    <section class="panel candles" aria-labelledby="candles-title">
      <header>
        <h2 id="candles-title">${symbol} <span class="muted">${company || "candles"}</span></h2>
        <div class="choices" role="group" aria-label="Length of a candle">
          ${Object.keys(INTERVALS).map((name) => html`
            <button type="button" aria-pressed=${name === interval}
              onClick=${() => setIntervalName(/** @type {keyof typeof INTERVALS} */ (name))}>${name}</button>
          `)}
        </div>
        <${IndicatorMenu} chosen=${chosen} onChoose=${choose} isDaily=${isDaily} />
        <button type="button" class="quiet" aria-pressed=${showsTable} onClick=${() => setShowsTable(!showsTable)}>Table</button>
      </header>
      <div class="body">
        ${showsTable
          ? html`<${CandleTable} candles=${candles} lines=${lines} zone=${zone} isDaily=${isDaily} />`
          : html`<${Chart} symbol=${symbol} interval=${interval} zone=${zone} candles=${candles} lines=${lines} onPoint=${setPointed} />`}
        ${shown && !showsTable && html`
          <div class="values" aria-hidden="true">
            <dl>
              ${[["O", shown.open], ["H", shown.high], ["L", shown.low], ["C", shown.close]].map(([name, value]) => html`
                <div><dt>${name}</dt><dd class=${shown.close >= shown.open ? "up" : "down"}>${priceText(/** @type {number} */ (value))}</dd></div>
              `)}
              <div><dt>V</dt><dd>${countText(shown.volume)}</dd></div>
            </dl>
            <dl>
              ${lines.map((line) => html`
                <div><dt><i style=${{ background: `var(${line.colour})` }}></i>${line.name}</dt><dd>${averageText(line.values[shownAt])}</dd></div>
              `)}
            </dl>
          </div>
        `}
        ${!candles.length && html`<p class="empty over">${problem || "Loading …"}</p>`}
      </div>
    </section>
  `;
}

/** @param {{chosen: string[], onChoose: (names: string[]) => void, isDaily: boolean}} props */
function IndicatorMenu({ chosen, onChoose, isDaily }) {
  const menu = useRef(/** @type {HTMLDetailsElement | null} */ (null));
  useEffect(() => {
    /** @param {any} event */
    const closeOutside = (event) => {
      if (menu.current && !menu.current.contains(event.target)) menu.current.open = false;
    };
    addEventListener("pointerdown", closeOutside);
    addEventListener("focusin", closeOutside);
    return () => {
      removeEventListener("pointerdown", closeOutside);
      removeEventListener("focusin", closeOutside);
    };
  }, []);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    if (event.key !== "Escape" || !menu.current?.open) return;
    event.stopPropagation();
    menu.current.open = false;
    menu.current.querySelector("summary")?.focus();
  };
  return html`
    <details class="menu" ref=${menu} onKeyDown=${onKeyDown}>
      <summary>Indicators</summary>
      <div>
        ${INDICATORS.map(({ name, text, isIntraday }) => html`
          <label><input type="checkbox" checked=${chosen.includes(name)} disabled=${isDaily && isIntraday}
            onChange=${() => onChoose(chosen.includes(name) ? chosen.filter((each) => each !== name) : [...chosen, name])} />
            ${name} <small>${text}</small></label>
        `)}
      </div>
    </details>
  `;
}

/**
 * Show the newest candles. Few candles are drawn wider.
 * @param {{chart: any, candles: Candle[]}} parts
 */
function fit({ chart, candles }) {
  if (!candles.length) return;
  const room = (chart.timeScale().width() || 300) - LABELS_PX;
  const barSpacing = Math.max(CANDLE_PX_MIN, Math.min(CANDLE_PX_MAX, room / candles.length));
  chart.timeScale().applyOptions({ barSpacing, rightOffset: LABELS_PX / barSpacing });
}

/**
 * An average with the decimals of the instrument's prices.
 * @param {number | null | undefined} units
 */
function averageText(units) {
  const step = (store.state.instruments.get(store.state.symbol)?.tick ?? 100) % 100 ? 1 : 100;
  return priceText(units == null ? null : Math.round(units / step) * step);
}

/**
 * The label of the time axis. The chart counts its days in UTC, so in another zone a date needs its time.
 * @param {string} clock
 * @param {number} kind
 */
function axisText(clock, kind) {
  const [date, time] = [`${Number(clock.slice(8, 10))} ${MONTHS[Number(clock.slice(5, 7)) - 1]}`, clock.slice(11, 16)];
  if (kind >= TickMarkType.Time) return time;
  return time !== "00:00" ? `${date} ${time}` : kind === TickMarkType.Year ? clock.slice(0, 4) : date;
}

/**
 * @param {{symbol: string, interval: keyof typeof INTERVALS, zone: string, candles: Candle[], lines: Line[],
 *   onPoint: (at: number) => void, isIndex?: boolean}} props an index has no volume and no orders
 */
export function Chart({ symbol, interval, zone, candles, lines, onPoint, isIndex = false }) {
  const place = useRef(/** @type {HTMLElement | null} */ (null));
  const parts = useRef(/** @type {any} */ (null));
  const theme = useStore(store, (state) => state.theme);
  const tick = useStore(store, (state) => state.instruments.get(symbol)?.tick ?? 100);
  const [isMade, setIsMade] = useState(false);
  const last = useStore(store, (state) => state.quotes[symbol]?.last ?? null);

  useEffect(() => {
    const chart = createChart(/** @type {HTMLElement} */ (place.current), {
      autoSize: true,
      crosshair: { mode: CrosshairMode.Normal },
      layout: { attributionLogo: false, fontSize: 11 }, // the footer has notice and link
      rightPriceScale: { borderVisible: false, entireTextOnly: true, scaleMargins: { top: 0.13, bottom: isIndex ? 0.08 : 0.22 } },
      timeScale: { borderVisible: false, minBarSpacing: 1 },
    });
    const prices = chart.addSeries(CandlestickSeries, { borderVisible: false });
    const volumes = chart.addSeries(HistogramSeries, {
      priceScaleId: "volume", priceFormat: { type: "volume" }, lastValueVisible: false, priceLineVisible: false,
    });
    chart.priceScale("volume").applyOptions({ scaleMargins: { top: 0.84, bottom: 0 } });
    parts.current = { chart, prices, volumes, series: {}, shown: "", candles: [] };
    setIsMade(true);
    // A phone hides the chart behind other tabs, and a chart without width forgets its scale.
    let wasHidden = false;
    const observer = new ResizeObserver(([{ contentRect: { width } }]) => {
      if (wasHidden && width) requestAnimationFrame(() => parts.current && fit(parts.current));
      wasHidden = !width;
    });
    observer.observe(/** @type {HTMLElement} */ (place.current));
    chart.subscribeCrosshairMove((/** @type {any} */ event) => {
      const known = parts.current?.candles ?? []; // the chart outlives this component for a moment
      onPoint(known.findIndex((/** @type {Candle} */ each) => each.time === event.time));
    });
    return () => {
      observer.disconnect();
      parts.current = null;
      setTimeout(() => chart.remove()); // after the lines of the orders have left it
    };
  }, []);

  useEffect(() => {
    const { chart, prices } = parts.current;
    const [up, down, line] = [colour("--buy"), colour("--sell"), colour("--line-faint")];
    const font = getComputedStyle(document.body).fontFamily;
    chart.applyOptions({
      layout: { background: { type: ColorType.Solid, color: colour("--panel") }, textColor: colour("--muted"), fontFamily: font },
      grid: { vertLines: { color: line }, horzLines: { color: line } },
      crosshair: Object.fromEntries(["vertLine", "horzLine"].map((name) => [
        name, { color: colour("--muted"), labelBackgroundColor: colour("--raised-strong") },
      ])),
    });
    prices.applyOptions({ upColor: up, downColor: down, wickUpColor: up, wickDownColor: down });
  }, [theme]);

  useEffect(() => {
    const known = parts.current;
    const { chart, prices, volumes } = known;
    const faint = { up: colour("--buy-faint"), down: colour("--sell-faint") };
    prices.setData(candles.map(barOf));
    volumes.setData((isIndex ? [] : candles).map((each) => ({
      time: each.time, value: each.volume, color: each.close >= each.open ? faint.up : faint.down,
    })));
    known.candles = candles;
    chart.timeScale().applyOptions({ timeVisible: interval !== "1d" });
    const key = `${symbol} ${interval}`;
    if (known.shown !== key) fit(known);
    known.shown = candles.length ? key : "";
  }, [candles, theme]);

  useEffect(() => {
    const newest = candles[candles.length - 1];
    if (newest) parts.current.prices.update(barOf(atLast(newest, last)));
  }, [candles, last]);

  useEffect(() => {
    const { chart, series } = parts.current;
    for (const { name, colour: variable } of INDICATORS) {
      const values = lines.find((each) => each.name === name)?.values ?? [];
      series[name] ??= chart.addSeries(LineSeries, {
        lineWidth: 1, priceLineVisible: false, lastValueVisible: false, crosshairMarkerVisible: false, autoscaleInfoProvider: () => null,
      });
      series[name].applyOptions({ color: colour(variable) });
      series[name].setData(values.flatMap((value, at) => (value === null ? [] : { time: candles[at].time, value: value / UNITS })));
    }
  }, [lines, theme]);

  useEffect(() => {
    const { chart, prices } = parts.current;
    /** @param {number} time */
    const clockOf = (time) => clockText(time * 1000, zone);
    chart.applyOptions({
      localization: { timeFormatter: (/** @type {number} */ time) => clockOf(time).slice(0, interval === "1d" ? 10 : 16) },
      timeScale: { tickMarkFormatter: (/** @type {number} */ time, /** @type {number} */ kind) => axisText(clockOf(time), kind) },
    });
    prices.applyOptions({ priceFormat: { type: "price", precision: tick % 100 ? 4 : 2, minMove: tick % 100 ? 0.0001 : 0.01 } });
  }, [zone, interval, tick]);

  return html`
    <div class="chart" ref=${place} role="img" aria-label=${`Candles of ${symbol}. The button Table shows the same as a table.`}></div>
    ${isMade && !isIndex && candles.length > 0 && html`<${ChartOrders} symbol=${symbol} chart=${parts.current.chart} series=${parts.current.prices} />`}
  `;
}

/**
 * Each tick updates the newest candle. Candles with all trades follow every few seconds.
 * @param {Candle} candle
 * @param {number | null} last
 */
function atLast(candle, last) {
  return last === null ? candle : { ...candle, high: Math.max(candle.high, last), low: Math.min(candle.low, last), close: last };
}

/** @param {Candle} candle */
function barOf({ time, open, high, low, close }) {
  return { time, open: open / UNITS, high: high / UNITS, low: low / UNITS, close: close / UNITS };
}

/** @param {{candles: Candle[], lines: Line[], zone: string, isDaily: boolean, isIndex?: boolean}} props */
export function CandleTable({ candles, lines, zone, isDaily, isIndex = false }) {
  /** @param {[number, Candle]} row */
  const cells = ([at, each]) => [
    clockText(each.time * 1000, zone).slice(0, isDaily ? 10 : 16),
    ...[each.open, each.high, each.low, each.close].map(priceText), ...(isIndex ? [] : [countText(each.volume)]),
    ...lines.map(({ values }) => averageText(values[at])),
  ];
  return html`
    <div class="scrolls" tabindex="0">
      <${Table} caption="Candles, the newest first" rows=${[...candles.entries()].reverse()} cells=${cells}
        heads=${[isDaily ? "Date" : "Start", "Open#", "High#", "Low#", "Close#", ...(isIndex ? [] : ["Volume#"]), ...lines.map(({ name }) => `${name}#`)]} />
      ${candles.length >= CANDLES && html`<p class="empty">The newest ${countText(candles.length)} candles. A longer interval reaches further back.</p>`}
    </div>
  `;
}
