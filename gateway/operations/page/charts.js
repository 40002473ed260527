/** Figures over time. Time that was not measured is hatched, and no line crosses it. */

import { html, useLayoutEffect, useRef, useState } from "../../web/page/vendor/preact-htm.js";
import { countText } from "../../web/page/numbers.js";
import { timeText, zoneText } from "../../web/page/times.js";
import { queryText } from "./address.js";
import { POLL_MS, Trouble, useAnswer } from "./parts.js";
import { adjust } from "./state.js";

const RANGES = { "5m": { name: "5 min", tickS: 60 }, "1h": { name: "1 hour", tickS: 900 }, "24h": { name: "24 hours", tickS: 21_600 } };
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [132, 8, 20, 52, 10];
const FLAG = "l-3.5 -6h7l-3.5 6";
const WHOLLY_MEASURED = 0.9;
const RECENT_S = 10;
const MIB = 2 ** 20;

/**
 * @typedef {{title: string, unit: keyof typeof UNITS, isOfEvents?: boolean, lines: [name: string, figure: string, list: string][]}} Chart
 */

/** `least` is the lowest top of an axis, and `scale` the value that its round numbers count. */
const UNITS = {
  rate: { text: rateText, least: 1, scale: 1 },
  count: { text: (/** @type {number} */ value) => countText(Math.round(value)), least: 10, scale: 1 },
  time: { text: (/** @type {number} */ us) => (us && us < 1000 ? `${Math.round(us)} µs` : `${rateText(us / 1000)} ms`), least: 100, scale: 1 },
  bytes: { text: bytesText, least: MIB, scale: MIB },
};

/** @param {number | null} value */
export function rateText(value) {
  if (value === null) return "–";
  return value >= 100 ? countText(Math.round(value)) : String(Number(value.toFixed(value < 1 ? 2 : 1)));
}

/** @param {number} bytes */
export function bytesText(bytes) {
  return bytes >= 1024 * MIB ? `${rateText(bytes / 1024 / MIB)} GiB` : `${rateText(bytes / MIB)} MiB`;
}

/** @param {import("./address.js").Place} place */
function rangeOf({ query }) {
  return /** @type {keyof typeof RANGES} */ (Object.hasOwn(RANGES, query.range) ? query.range : "5m");
}

/**
 * The answer of /v1/history for the range in the address.
 * @param {import("./address.js").Place} place
 * @param {string} [node]
 * @param {string} [partition]
 */
export function useHistory(place, node, partition) {
  return useAnswer(`/v1/history${queryText({ range: rangeOf(place), node, partition })}`, POLL_MS, `history ${node} ${partition}`);
}

/**
 * The mean of a rate over the last steps; null unless the newest step has a value.
 * @param {any} history
 * @param {string} figure
 */
export function recentRate(history, figure) {
  const count = history ? Math.ceil(RECENT_S / history.stepS) : 0;
  const rates = history?.figures[figure].rate?.slice(-count) ?? [null];
  const known = rates.filter((/** @type {any} */ each) => each !== null);
  const value = rates.at(-1) === null ? null : known.reduce((/** @type {number} */ a, /** @type {number} */ b) => a + b) / known.length;
  return { value, period: history && stepText(count * history.stepS) };
}

/** @param {number} seconds */
function stepText(seconds) {
  return seconds < 60 ? `${seconds} s` : `${seconds / 60} min`;
}

/** @param {{charts: Chart[], history: import("./parts.js").Answer, place: import("./address.js").Place}} props */
export function Charts({ charts, history, place }) {
  const [pointedS, setPointedS] = useState(/** @type {number | null} */ (null));
  const range = rangeOf(place);
  return html`<div class="view">
    <div class="heading ranges whole">
      <h2>Over time${place.query.partition && ` in partition ${place.query.partition}`}</h2>
      <p class="key"><span><i class="gap"></i>not measured</span><span><i class="occurrence leader"></i>new leader</span><span><i class="occurrence restart"></i>restart of a node</span>
        ${history.value && html`<span>${zoneText()}, in steps of ${stepText(history.value.stepS)}</span>`}</p>
      <div class="choices" role="group" aria-label="Period">
        ${Object.entries(RANGES).map(([key, { name }]) => html`
          <button type="button" aria-pressed=${key === range} onClick=${() => adjust({ range: key })}>${name}</button>
        `)}
      </div>
    </div>
    <${Trouble} answer=${history} />
    ${history.value && charts.map((chart) => html`
      <${TimeChart} key=${chart.title} chart=${chart} history=${history.value} tickS=${RANGES[range].tickS}
        kind=${charts.length % 3 ? "" : "third"} pointedS=${pointedS} setPointedS=${setPointedS} />
    `)}
  </div>`;
}

/**
 * The smallest of 1, 2, 4, 6, 8, 10, 20 ... that is at least `value`.
 * @param {number} value
 */
export function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * /** @type {number} */ ([1, 2, 4, 6, 8, 10].find((each) => each * power >= value));
}

/**
 * [first, last] of each run of places that pass a test.
 * @param {number} count
 * @param {(at: number) => boolean} passes
 */
function runs(count, passes) {
  /** @type {number[][]} */
  const found = [];
  for (let at = 0; at < count; at++) {
    const run = found.at(-1);
    if (passes(at) && run?.[1] === at - 1) run[1] = at;
    else if (passes(at)) found.push([at, at]);
  }
  return found;
}

export function useWidth() {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.floor(entry.contentRect.width)));
    observer.observe(/** @type {HTMLElement} */ (ref.current));
    return () => observer.disconnect();
  }, []);
  return { ref, width };
}

/**
 * The legend has the values of the step under the pointer, or else of the newest one. The arrow keys
 * move through the steps.
 * @param {{chart: Chart, history: any, tickS: number, kind: string, pointedS: number | null,
 *   setPointedS: (timeS: number | null) => void}} props
 */
function TimeChart({ chart, history, tickS, kind, pointedS, setPointedS }) {
  const { ref, width } = useWidth();
  const { startS, stepS, steps, figures, marks } = history;
  const unit = UNITS[chart.unit];
  const lines = chart.lines.map(([name, figure, list]) => ({ name, values: /** @type {(number | null)[]} */ (figures[figure][list] ?? []) }));
  const { measured } = figures[chart.lines[0][1]];
  const highest = Math.max(0, ...lines.flatMap((line) => line.values.map(Number)));
  const top = unit.scale * roundUp(Math.max(unit.least, highest) / unit.scale);

  const stepPx = (width - LEFT - RIGHT) / steps;
  const x = (/** @type {number} */ at) => (LEFT + at * stepPx).toFixed(1);
  const y = (/** @type {number} */ value) => (TOP + (1 - value / top) * (HEIGHT - TOP - BOTTOM)).toFixed(1);
  const placeOf = (/** @type {number} */ timeS) => (timeS - startS) / stepS;
  const bounded = (/** @type {number} */ at) => Math.max(0, Math.min(steps - 1, Math.floor(at)));
  const at = pointedS === null ? steps - 1 : bounded(placeOf(pointedS));
  const pointAt = (/** @type {number} */ place) => setPointedS(startS + bounded(place) * stepS);
  const ticks = [];
  for (let timeS = Math.ceil(startS / tickS) * tickS; placeOf(timeS) < steps - 16 / stepPx; timeS += tickS) ticks.push(timeS);

  /** @param {(number | null)[]} values */
  const path = (values) => runs(steps, (each) => values[each] != null).map(([first, last]) => (
    `M${values.slice(first, last + 1).map((value, later) => `${x(first + later + 0.5)} ${y(Number(value))}`).join("L")}h0`
  )).join("");
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const wanted = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: steps - 1 }[event.key];
    if (wanted === undefined) return;
    event.preventDefault();
    pointAt(wanted);
  };
  /** @param {PointerEvent} event */
  const onPointer = (event) => pointAt((event.clientX - /** @type {HTMLElement} */ (ref.current).getBoundingClientRect().left - LEFT) / stepPx);

  const notes = [
    measured[at] < WHOLLY_MEASURED && (measured[at] ? `measured for ${Math.round(100 * measured[at])} % of the step` : "not measured"),
    chart.isOfEvents && history.isEstimate[at] && "estimated",
    ...marks.filter((/** @type {any} */ each) => Math.abs(placeOf(each.timeS) - at - 0.5) <= 1.5).map((/** @type {any} */ each) => each.text),
  ].filter(Boolean);
  const moment = [timeText((startS + at * stepS) * 1000), ...notes].join(", ");
  const valueText = (/** @type {typeof lines[0]} */ { values }) => (values[at] == null ? "–" : unit.text(values[at]));
  const hatch = `hatch-${chart.title.replace(/\W/g, "")}`;
  return html`
    <section class=${`panel time-chart ${kind}`} aria-label=${chart.title}>
      <header><h2>${chart.title}</h2><small>${(pointedS !== null || notes.length > 0) && moment}</small></header>
      <div class="plot" ref=${ref} tabindex="0" role="slider" aria-label=${`${chart.title}, at most ${unit.text(highest)}`}
        aria-valuemin="1" aria-valuemax=${steps} aria-valuenow=${at + 1}
        aria-valuetext=${`${moment}: ${lines.map((line) => `${line.name} ${valueText(line)}`).join(", ")}`}
        onPointerMove=${onPointer} onPointerDown=${onPointer} onKeyDown=${onKeyDown} onPointerLeave=${() => setPointedS(null)} onBlur=${() => setPointedS(null)}>
        <svg width=${width} height=${HEIGHT} aria-hidden="true">${width > 0 && html`
          <pattern id=${hatch} width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><path d="M1 0v6" /></pattern>
          ${runs(steps, (each) => measured[each] < WHOLLY_MEASURED).map(([first, last]) => html`
            <rect class="gap" fill=${`url(#${hatch})`} x=${x(first)} y=${TOP} width=${(last + 1 - first) * stepPx} height=${HEIGHT - TOP - BOTTOM} />
          `)}
          ${[0, top / 2, top].map((value) => html`
            <path class="grid" d=${`M${LEFT} ${y(value)}H${x(steps)}`} /><text x=${LEFT - 6} y=${y(value)} dy="3" text-anchor="end">${value ? unit.text(value) : 0}</text>
          `)}
          ${ticks.map((timeS) => html`<text x=${x(placeOf(timeS))} y=${HEIGHT - 5} text-anchor="middle">${timeText(timeS * 1000).slice(0, 5)}</text>`)}
          ${marks.map((/** @type {any} */ each) => html`<path class=${`occurrence ${each.kind}`} d=${`M${x(Math.min(steps, placeOf(each.timeS)))} ${y(0)}V${TOP}${each.kind === "leader" ? FLAG : ""}`} />`)}
          ${lines.map((line, number) => html`<path class=${`line of-${number}`} d=${path(line.values)} />`).reverse()}
          ${pointedS !== null && html`<path class="pointer" d=${`M${x(at + 0.5)} ${TOP}V${y(0)}`} />`}
        `}</svg>
      </div>
      <ul class="key">${lines.map((line, number) => html`<li><i class=${`of-${number}`}></i>${line.name} <strong>${valueText(line)}</strong></li>`)}</ul>
    </section>
  `;
}
