/** The picture of an alert: its evidence over the best prices and everybody's trades, or its payments. */

import { html, useState } from "../../web/page/vendor/preact-htm.js";
import { UNITS, countText, exactText, priceText } from "../../web/page/numbers.js";
import { shownTime } from "../../web/page/times.js";
import { roundUp, useWidth } from "./charts.js";
import { momentOf, orderLink } from "./records.js";

const [HEIGHT, TOP, BOTTOM, RIGHT, INSET] = [280, 10, 22, 10, 18];
const [DIGIT_PX, TIME_LABEL_PX] = [6, 130];
const [RADIUS_MIN, RADIUS_MAX] = [3.5, 9];
const CENT = 100;
const [MINUTE_NS, HOUR_NS] = [60e9, 3_600e9];
/** Below this share of the picture's time, the marks of a pattern would cover each other. */
const NARROW = 0.1;

/** @typedef {(x: number, y: number, r: number) => string} Shape */

/** @type {Shape} */
const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
/** @param {number} sign 1 points up @returns {Shape} */
const triangle = (sign) => (x, y, r) => `M${x} ${y - sign * r}l${r} ${sign * 1.8 * r}h${-2 * r}z`;
/** @type {Shape} */
const cross = (x, y, r) => `M${x - 0.7 * r} ${y - 0.7 * r}l${1.4 * r} ${1.4 * r}m0 ${-1.4 * r}l${-1.4 * r} ${1.4 * r}`;
/** @type {Shape} */
const square = (x, y, r) => `M${x - 0.7 * r} ${y - 0.7 * r}h${1.4 * r}v${1.4 * r}h${-1.4 * r}z`;
/** @type {Shape} */
const dash = (x, y, r) => `M${x - r} ${y}h${2 * r}`;

/** @param {{what: string, side: string}} step @returns {Shape} */
function shapeOf({ what, side }) {
  if (what === "canceled") return cross;
  if (what === "replaced") return square;
  return triangle(side === "buy" || what === "deposit" ? 1 : -1);
}

/** @param {any} step */
function stepText({ time_ns: timeNs, account, what, side, quantity, price, amount, note }) {
  const terms = side ? `${side} ${countText(quantity)} at ${price ? priceText(price) : "market"}` : exactText(amount);
  return `${momentOf(timeNs)}, ${account}, ${what}: ${terms}${note && ` (${note})`}`;
}

/**
 * At most 12 characters, which a tick has room for.
 * @param {number} timeNs
 * @param {number} spanNs
 */
function tickText(timeNs, spanNs) {
  const text = `${shownTime(timeNs / 1e6)}${momentOf(timeNs).slice(-4)}`;
  return spanNs < HOUR_NS ? text.slice(11, spanNs < MINUTE_NS ? 23 : 19) : text.slice(5, 16);
}

/**
 * Round values that enclose all given ones.
 * @param {number[]} values
 */
function gridOf(values) {
  const [low, high] = values.length ? [Math.min(...values), Math.max(...values)] : [0, 0];
  const step = roundUp(Math.max((high - low) / 6, high < UNITS ? 1 : CENT));
  const first = Math.max(0, Math.ceil(low / step) - 1);
  return Array.from({ length: Math.floor(high / step) + 2 - first }, (_, at) => (first + at) * step);
}

/**
 * The pointer and the arrow keys choose an event of the evidence, which the last line describes.
 * @param {{alert: any}} props
 */
export function Picture({ alert }) {
  const { ref, width } = useWidth();
  const isCash = !alert.symbol;
  /** @type {any[]} */
  const steps = alert.evidence.filter((/** @type {any} */ step) => isCash === !step.side);
  /** @type {{quotes: number[][], trades: number[][]}} */
  const { quotes, trades } = alert;
  const moments = [...new Set([alert.start_ns, alert.time_ns, ...steps.map((step) => step.time_ns), ...[...quotes, ...trades].map(([timeNs]) => timeNs)])].sort((a, b) => a - b);
  const [firstNs, spanNs] = [moments[0], moments[moments.length - 1] - moments[0]];
  const [isByTime, setByTime] = useState(alert.time_ns - alert.start_ns >= NARROW * spanNs);
  const [chosen, setChosen] = useState(/** @type {number | null} */ (null));

  const threshold = isCash ? (alert.parameters.threshold ?? 0) * UNITS : 0;
  const valueOf = (/** @type {any} */ step) => (isCash ? step.amount : step.price);
  const prices = [...steps.map(valueOf), ...quotes.flatMap(([, bid, ask]) => [bid, ask]), ...trades.map(([, price]) => price)].filter(Boolean);
  const grid = gridOf(isCash ? [0, threshold, ...prices] : prices);
  const [low, high] = [grid[0], grid[grid.length - 1]];
  const valueText = isCash ? exactText : priceText;
  const left = 14 + DIGIT_PX * Math.max(...grid.map((value) => valueText(value).length));
  const [right, bottom] = [width - RIGHT, HEIGHT - BOTTOM];

  const ranks = new Map(moments.map((timeNs, at) => [timeNs, at / (moments.length - 1)]));
  const across = (/** @type {number} */ share) => left + INSET + share * (right - left - 2 * INSET);
  const x = (/** @type {number} */ timeNs) => across(!spanNs ? 0.5 : isByTime ? (timeNs - firstNs) / spanNs : Number(ranks.get(timeNs)));
  const y = (/** @type {number} */ value) => bottom - ((value - low) / (high - low)) * (bottom - TOP);
  const largest = Math.max(1, ...steps.map((step) => step.quantity), ...trades.map(([, , quantity]) => quantity));
  const radius = (/** @type {number} */ quantity) => (isCash ? 6 : RADIUS_MIN + (RADIUS_MAX - RADIUS_MIN) * Math.sqrt(quantity / largest));
  // An order without a limit stands at the edge towards which it would trade.
  const marks = steps.map((step) => ({ step, x: x(step.time_ns), y: y(valueOf(step) || (step.side === "buy" ? high : low)), r: radius(step.quantity) }));

  /** @param {number} side 1: bids, 2: asks */
  const quoteLine = (side) => quotes.map((quote, at) => (
    quote[side] ? `${quotes[at - 1]?.[side] ? "V" : `M${x(quote[0])} `}${y(quote[side])}H${x(quotes[at + 1]?.[0] ?? firstNs + spanNs)}` : ""
  )).join("");
  const lives = marks.filter(({ step }) => step.what === "placed").map((mark) => (
    { ...mark, end: marks.findLast(({ step }) => step.order_id === mark.step.order_id)?.x }
  ));
  const tickCount = spanNs ? Math.max(1, Math.min(Math.floor((right - left) / TIME_LABEL_PX), isByTime ? Infinity : moments.length - 1)) : 0;
  const ticks = Array.from({ length: tickCount + 1 }, (_, at) => {
    const share = tickCount ? at / tickCount : 0.5;
    const timeNs = isByTime ? firstNs + share * spanNs : moments[Math.round(share * (moments.length - 1))];
    return {
      x: isByTime ? across(share) : x(timeNs),
      text: tickText(timeNs, spanNs),
      anchor: share === 0 ? "start" : share === 1 ? "end" : "middle",
    };
  });

  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const wanted = { ArrowLeft: (chosen ?? 1) - 1, ArrowRight: (chosen ?? -1) + 1, Home: 0, End: marks.length - 1 }[event.key];
    if (wanted === undefined) return;
    event.preventDefault();
    setChosen(Math.max(0, Math.min(marks.length - 1, wanted)));
  };
  /** @param {PointerEvent} event */
  const onPointer = (event) => {
    const frame = /** @type {HTMLElement} */ (ref.current).getBoundingClientRect();
    const distances = marks.map((mark) => Math.hypot(frame.left + mark.x - event.clientX, frame.top + mark.y - event.clientY));
    const nearest = Math.min(...distances);
    // The choice stays on the way down to the link of its order.
    if (nearest < 3 * RADIUS_MAX) setChosen(distances.indexOf(nearest));
  };

  const mark = chosen === null ? undefined : marks[chosen];
  const kinds = new Map(steps.map((step) => [`${step.side} ${step.what}`.trim(), step]));
  /** @param {string} text @param {string} kind @param {Shape} shape */
  const key = (text, kind, shape) => html`<li><svg width="12" height="12" aria-hidden="true"><path class=${kind} d=${shape(6, 6, 5)} fill="none" /></svg>${text}</li>`;
  const title = isCash ? "Payments" : `Orders and trades in ${alert.symbol}`;
  return html`
    <section class="panel around whole unbounded" aria-label=${title}>
      <header><h2>${title}</h2>
        <div class="choices" role="group" aria-label="Horizontal axis">
          <button type="button" aria-pressed=${isByTime} onClick=${() => setByTime(true)}>By time</button>
          <button type="button" aria-pressed=${!isByTime} title="Equal distances between the events" onClick=${() => setByTime(false)}>By event</button>
        </div>
      </header>
      <div class="plot" ref=${ref} tabindex="0" role="slider" aria-label="Event of the evidence" aria-valuemin="1" aria-valuemax=${marks.length}
        aria-valuenow=${(chosen ?? 0) + 1} aria-valuetext=${mark && stepText(mark.step)} onPointerMove=${onPointer} onPointerDown=${onPointer} onKeyDown=${onKeyDown}>
        <svg width=${width} height=${HEIGHT} aria-hidden="true">${width > 0 && html`
          ${!isCash && html`<rect class="pattern" x=${x(alert.start_ns)} y=${TOP} width=${Math.max(2, x(alert.time_ns) - x(alert.start_ns))} height=${bottom - TOP} />`}
          ${grid.map((value) => html`<path class="grid" d=${`M${left} ${y(value)}H${right}`} /><text x=${left - 6} y=${y(value)} dy="3" text-anchor="end">${valueText(value)}</text>`)}
          ${ticks.map((tick) => html`<path class="grid" d=${`M${tick.x} ${bottom}v4`} /><text x=${tick.x} y=${HEIGHT - 6} text-anchor=${tick.anchor}>${tick.text}</text>`)}
          ${threshold > 0 && html`<path class="threshold" d=${`M${left} ${y(threshold)}H${right}`} />`}
          <path class="quote buy" d=${quoteLine(1)} /><path class="quote sell" d=${quoteLine(2)} />
          ${lives.map((life) => html`<path class=${`life ${life.step.side}`} stroke-width=${life.r} d=${`M${life.x} ${life.y}H${life.end}`} />`)}
          ${isCash && marks.map((each) => html`<path class=${`life ${each.step.what}`} stroke-width="4" d=${`M${each.x} ${each.y}V${bottom}`} />`)}
          <path class="trade" d=${trades.map(([timeNs, price, quantity]) => circle(x(timeNs), y(price), 0.7 * radius(quantity))).join("")} />
          ${marks.map((each) => html`<path class=${`mark ${each.step.what} ${each.step.side}`} d=${shapeOf(each.step)(each.x, each.y, each.r)} />`)}
          ${mark && html`<path class="chosen" d=${circle(mark.x, mark.y, mark.r + 5)} />`}
        `}</svg>
      </div>
      <ul class="key">
        ${[...kinds.keys()].sort().map((text) => key(text, `mark ${text}`, shapeOf(kinds.get(text))))}
        ${threshold > 0 && key("threshold", "threshold", dash)}
        ${!isCash && [key("trade of anybody", "trade", circle), key("best bid", "quote buy", dash), key("best ask", "quote sell", dash), html`<li>Larger marks have more shares. The pattern's time is shaded.</li>`]}
      </ul>
      <p class="told">${mark
        ? html`${stepText(mark.step)}${mark.step.order_id > 0 && html`, order ${orderLink(mark.step.order_id)}`}`
        : html`<span class="muted">Point at a mark, or use the arrow keys.</span>`}</p>
    </section>
  `;
}
