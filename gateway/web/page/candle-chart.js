/** Candles with volume, the user's orders and position as lines, and the same as a table. */

import {
  CandlestickSeries, ColorType, CrosshairMode, HistogramSeries, LineStyle, createChart,
} from "./vendor/lightweight-charts.js";
import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";
import { UNITS, countText, priceText, toUnits } from "./numbers.js";
import { sideText } from "./orders.js";
import { messageOf, request } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";

const INTERVALS = { "1m": 60, "5m": 300, "15m": 900, "1h": 3600, "1d": 86_400 };
const REFRESH_MS = 3_000;
const CANDLES = 500;
const LABELS_PX = 84; // labels of the user's orders stand left of the price scale
const ORDER_LINES = 12;
const CANDLE_PX_MIN = 7;
const CANDLE_PX_MAX = 22;

/**
 * @typedef {{time: number, open: number, high: number, low: number, close: number, volume: number}} Candle
 */

/** @param {any} found @returns {Candle} */
function candleOf(found) {
  const [open, high, low, close] = [found.open, found.high, found.low, found.close].map(
    (text) => toUnits(text) ?? 0,
  );
  return { time: Date.parse(found.timestamp) / 1000, open, high, low, close, volume: found.volume };
}

export function CandleChart() {
  const symbol = useStore(store, (state) => state.symbol);
  const restarts = useStore(store, (state) => state.restarts);
  const [interval, setIntervalName] = useState(/** @type {keyof typeof INTERVALS} */ ("1m"));
  const [showsTable, setShowsTable] = useState(false);
  const [candles, setCandles] = useState(/** @type {Candle[]} */ ([]));
  const [pointed, setPointed] = useState(/** @type {Candle | null} */ (null));
  const [problem, setProblem] = useState("");
  const newest = useRef(candles);
  newest.current = candles;

  useEffect(() => {
    if (!symbol) return;
    let stopped = false;
    setCandles([]);
    setPointed(null);
    setProblem("");
    const path = `/v1/history/${encodeURIComponent(symbol)}?interval=${interval}`;
    /** @param {number} limit */
    const load = async (limit) => {
      try {
        const answer = await request("GET", `${path}&limit=${limit}`);
        if (stopped) return;
        /** @type {Candle[]} */
        const found = answer.candles.map(candleOf);
        const first = found[0]?.time ?? Infinity;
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
  }, [symbol, interval, restarts]);

  const shown = pointed ?? candles[candles.length - 1];
  return html`
    <section class="panel candles" aria-labelledby="candles-title">
      <header>
        <h2 id="candles-title">${symbol} <span class="muted">candles</span></h2>
        <div class="choices" role="group" aria-label="Length of a candle">
          ${Object.keys(INTERVALS).map((name) => html`
            <button type="button" aria-pressed=${name === interval}
              onClick=${() => setIntervalName(/** @type {keyof typeof INTERVALS} */ (name))}>${name}</button>
          `)}
        </div>
        ${shown && html`
          <dl class="facts legend" aria-hidden="true">
            ${[["O", shown.open], ["H", shown.high], ["L", shown.low], ["C", shown.close]].map(([name, value]) => html`
              <div><dt>${name}</dt><dd class=${shown.close >= shown.open ? "up" : "down"}>${priceText(/** @type {number} */ (value))}</dd></div>
            `)}
            <div><dt>V</dt><dd>${countText(shown.volume)}</dd></div>
          </dl>
        `}
        <button type="button" class="quiet" aria-pressed=${showsTable} onClick=${() => setShowsTable(!showsTable)}>Table</button>
      </header>
      <div class="body">
        ${showsTable
          ? html`<${CandleTable} candles=${candles} isDaily=${interval === "1d"} />`
          : html`<${Chart} symbol=${symbol} interval=${interval} candles=${candles} onPoint=${setPointed} />`}
        ${!candles.length && html`<p class="empty over">${problem || "Loading …"}</p>`}
      </div>
    </section>
  `;
}

/** @param {string} name */
function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

/**
 * @param {{symbol: string, interval: keyof typeof INTERVALS, candles: Candle[],
 *   onPoint: (candle: Candle | null) => void}} props
 */
function Chart({ symbol, interval, candles, onPoint }) {
  const place = useRef(/** @type {HTMLElement | null} */ (null));
  const parts = useRef(/** @type {any} */ (null));
  const theme = useStore(store, (state) => state.theme);
  const orders = useStore(store, (state) => state.openOrders.rows);
  const portfolio = useStore(store, (state) => state.portfolio);
  const last = useStore(store, (state) => state.quotes[symbol]?.last ?? null);

  useEffect(() => {
    const chart = createChart(/** @type {HTMLElement} */ (place.current), {
      autoSize: true,
      crosshair: { mode: CrosshairMode.Normal },
      layout: { attributionLogo: false, fontSize: 11 }, // the footer has notice and link
      rightPriceScale: { borderVisible: false, entireTextOnly: true, scaleMargins: { top: 0.06, bottom: 0.22 } },
      timeScale: { borderVisible: false, minBarSpacing: 1 },
    });
    const prices = chart.addSeries(CandlestickSeries, {
      borderVisible: false,
      priceFormat: { type: "price", precision: 2, minMove: 0.01 },
    });
    const volumes = chart.addSeries(HistogramSeries, {
      priceScaleId: "volume", priceFormat: { type: "volume" }, lastValueVisible: false, priceLineVisible: false,
    });
    chart.priceScale("volume").applyOptions({ scaleMargins: { top: 0.84, bottom: 0 } });
    parts.current = { chart, prices, volumes, lines: [], shown: "", candles: [] };
    chart.subscribeCrosshairMove((/** @type {any} */ event) => {
      const { candles: known } = parts.current;
      onPoint(known.find((/** @type {Candle} */ each) => each.time === event.time) ?? null);
    });
    return () => {
      parts.current = null;
      chart.remove();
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
    volumes.setData(candles.map((each) => ({
      time: each.time, value: each.volume, color: each.close >= each.open ? faint.up : faint.down,
    })));
    known.candles = candles;
    chart.timeScale().applyOptions({ timeVisible: interval !== "1d" });
    const key = `${symbol} ${interval}`;
    if (candles.length && known.shown !== key) {
      // Few candles are drawn wider.
      const room = (chart.timeScale().width() || 300) - LABELS_PX;
      const barSpacing = Math.max(CANDLE_PX_MIN, Math.min(CANDLE_PX_MAX, room / candles.length));
      chart.timeScale().applyOptions({ barSpacing, rightOffset: LABELS_PX / barSpacing });
    }
    known.shown = candles.length ? key : "";
  }, [candles, theme]);

  useEffect(() => {
    // Each tick updates the newest candle. Candles with all trades follow every few seconds.
    const newest = candles[candles.length - 1];
    if (!newest || last === null) return;
    const [high, low] = [Math.max(newest.high, last), Math.min(newest.low, last)];
    parts.current.prices.update(barOf({ ...newest, high, low, close: last }));
  }, [candles, last]);

  useEffect(() => {
    const known = parts.current;
    for (const line of known.lines) known.prices.removePriceLine(line);
    const own = colour("--accent");
    const held = portfolio?.holdings.find((each) => each.symbol === symbol);
    known.lines = orderLines(orders, symbol)
      .concat(held ? [{
        price: held.avgPrice / UNITS,
        title: `${held.quantity > 0 ? "Long" : "Short"} ${countText(Math.abs(held.quantity))}`,
        lineStyle: LineStyle.Dotted,
      }] : [])
      .map((line) => known.prices.createPriceLine({
        color: own, lineWidth: 1, axisLabelVisible: true, axisLabelColor: colour("--raised-strong"), axisLabelTextColor: own, ...line,
      }));
  }, [orders, portfolio, symbol, theme]);

  return html`<div class="chart" ref=${place} role="img"
    aria-label=${`Candles of ${symbol}. The button Table shows the same as a table.`}></div>`;
}

/**
 * One line for each side and price that has orders, of those nearest to the market.
 * @param {import("./state.js").Order[]} orders
 * @param {string} symbol
 */
function orderLines(orders, symbol) {
  /** @type {Map<string, {side: string, price: number, left: number}>} */
  const sums = new Map();
  for (const order of orders) {
    const price = order.price ?? order.stopPrice;
    if (order.symbol !== symbol || !order.orderId || !price) continue;
    const key = `${order.side} ${price}`;
    sums.set(key, { side: order.side, price, left: (sums.get(key)?.left ?? 0) + order.quantity - order.filledQty });
  }
  const market = store.state.quotes[symbol]?.last ?? store.state.instruments.get(symbol)?.reference ?? 0;
  return [...sums.values()]
    .sort((a, b) => Math.abs(a.price - market) - Math.abs(b.price - market))
    .slice(0, ORDER_LINES)
    .map(({ side, price, left }) => ({ price: price / UNITS, title: `${sideText(side)} ${countText(left)}`, lineStyle: LineStyle.Dashed }));
}

/** @param {Candle} candle */
function barOf({ time, open, high, low, close }) {
  return { time, open: open / UNITS, high: high / UNITS, low: low / UNITS, close: close / UNITS };
}

/** @param {{candles: Candle[], isDaily: boolean}} props */
function CandleTable({ candles, isDaily }) {
  /** @param {Candle} each */
  const cells = (each) => [
    new Date(each.time * 1000).toISOString().slice(0, isDaily ? 10 : 16).replace("T", " "),
    ...[each.open, each.high, each.low, each.close].map(priceText), countText(each.volume),
  ];
  return html`
    <div class="scrolls" tabindex="0">
      <${Table} caption="Candles, the newest first" rows=${[...candles].reverse()} cells=${cells}
        heads=${[isDaily ? "Date" : "Start", "Open#", "High#", "Low#", "Close#", "Volume#"]} />
      ${candles.length >= CANDLES && html`<p class="empty">The newest ${countText(candles.length)} candles. A longer interval reaches further back.</p>`}
    </div>
  `;
}
