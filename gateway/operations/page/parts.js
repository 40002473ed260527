/** The parts of which all views are made. */

import { html, useEffect, useState } from "../../web/page/vendor/preact-htm.js";
import { countText, countedText } from "../../web/page/numbers.js";
import { isLoggedOut, messageOf, requestOnce } from "../../web/page/requests.js";
import { useStore } from "../../web/page/store.js";
import { namedTime } from "../../web/page/times.js";
import { addressOf } from "./address.js";
import { FIND_LENGTH, LEVELS, adjust, store } from "./state.js";

export const POLL_MS = 2_000;
const LONG_FIGURE = 11;
const POLL_ANSWER_MS = 6_000;
const SEARCH_ANSWER_MS = 40_000;

/**
 * @typedef {{overview: any, problem: string, mayAct: boolean, seesAlerts: boolean, place: import("./address.js").Place}} ViewProps
 * @typedef {[name: string, value: string, more?: string, isBad?: boolean]} Figure
 * @typedef {{value: any, problem: string, timeMs: number, isLoading: boolean}} Answer
 */

/**
 * The answer to a GET request. It is asked again after each `reload`, and every `everyMs` unless that
 * is 0. After a failure the last value stays, beside the problem.
 * @param {string} path
 * @param {number} everyMs
 * @param {string} [subject] while it stays the same, the last value is shown until the next one comes
 * @returns {Answer}
 */
export function useAnswer(path, everyMs, subject = path) {
  const loads = useStore(store, (state) => state.loads);
  const none = { subject, path, loads: -1, value: null, problem: "", timeMs: 0 };
  const [answer, setAnswer] = useState(none);
  useEffect(() => {
    let [timer, isOver] = [0, false];
    const load = async () => {
      try {
        const value = await requestOnce("GET", path, undefined, everyMs ? POLL_ANSWER_MS : SEARCH_ANSWER_MS);
        if (!isOver) setAnswer({ ...none, loads, value, timeMs: Date.now() });
      } catch (error) {
        if (isLoggedOut(error)) return;
        if (!isOver) setAnswer((last) => ({ ...(last.path === path ? last : none), loads, problem: messageOf(error) }));
      }
      if (everyMs) repeat();
    };
    const repeat = () => {
      if (!isOver) timer = setTimeout(() => (document.hidden ? repeat() : load()), everyMs);
    };
    void load();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [path, loads, everyMs]);
  return { ...(answer.subject === subject ? answer : none), isLoading: answer.path !== path || answer.loads !== loads };
}

/**
 * Why an answer is missing or old.
 * @param {{answer: Answer}} props
 */
export function Trouble({ answer: { value, problem, timeMs } }) {
  const missing = value?.missing_partitions;
  if (!problem && missing?.length) return html`<p class="trouble whole" role="alert">These values lack partition ${missing.join(" and ")}: no answer.</p>`;
  if (!problem) return value ? null : html`<p class="empty whole">Reading …</p>`;
  const sentence = `${problem[0].toUpperCase()}${problem.slice(1)}${problem.endsWith(".") ? "" : "."}`;
  return html`<p class="trouble whole" role="alert">${sentence}${value && ` The values are of ${namedTime(timeMs)}.`}</p>`;
}

/** @param {{title: string, kind?: string, tools?: any, foot?: any, children?: any}} props */
export function Panel({ title, kind = "", tools, foot, children }) {
  return html`
    <section class=${`panel ${kind}`} aria-label=${title}>
      <header><h2>${title}</h2>${tools && html`<div class="panel-tools">${tools}</div>`}</header>
      <div class="body scrolls" tabindex="0">${children}</div>
      ${foot && html`<p class="count">${foot}</p>`}
    </section>
  `;
}

/**
 * The heading of a view about one thing, with the way back to its list.
 * @param {{list: string, listName: string, title: string, state?: any, children?: any}} props
 */
export function Heading({ list, listName, title, state, children }) {
  return html`
    <div class="heading whole">
      <h2><a href=${addressOf(list)}>${listName}</a><span aria-hidden="true">/</span>${title}</h2>
      ${state}
      <div class="panel-tools">${children}</div>
    </div>
  `;
}

/** @param {{figures: Figure[]}} props */
export function Figures({ figures }) {
  return html`
    <dl class="figures">
      ${figures.map(([name, value, more, isBad]) => html`
        <div class=${isBad ? "bad" : ""}><dt>${name}</dt><dd class=${value.length > LONG_FIGURE ? "long" : ""}>${value}</dd><dd class="more">${more}</dd></div>
      `)}
    </dl>
  `;
}

/**
 * Names with their values. Those without a value are left out.
 * @param {{facts: [string, unknown][]}} props
 */
export function Facts({ facts }) {
  return html`<dl class="pairs">${facts.filter(([, value]) => value != null).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/** @param {{level: keyof typeof LEVELS}} props */
export function Sign({ level }) {
  return html`<span class=${`sign ${level}`} aria-hidden="true">${LEVELS[level].sign}</span>`;
}

/**
 * A search field whose text is a part of the address.
 * @param {{label: string}} props
 */
export function Find({ label }) {
  const text = useStore(store, (state) => state.place.query.find ?? "");
  return html`
    <input type="search" aria-label=${label} placeholder=${label} value=${text} maxlength=${FIND_LENGTH} autocomplete="off" spellcheck=${false}
      onInput=${(/** @type {any} */ event) => adjust({ find: event.target.value, first: "" })} />
  `;
}

/**
 * How much of a list is shown.
 * @param {{shown: number, found: number, total: number}} counts
 * @param {string} noun
 */
export function countOf({ shown, found, total }, noun) {
  const fit = found < total ? `${countText(found)} of ${countedText(total, noun)} match.` : `${countedText(total, noun)}.`;
  return `${fit}${shown < found ? ` The first ${shown} are shown: search for the others.` : ""}`;
}

/**
 * A link to a firm, an account or a session.
 * @param {{scope: string, name: string}} props
 */
export function Party({ scope, name }) {
  if (!name) return html`<strong>all</strong>`;
  return html`<a href=${scope === "firm" ? addressOf("accounts", "", { find: name }) : addressOf(`${scope}s`, name)}>${name}</a>`;
}

/** @param {{status: string, hasCall?: boolean}} props */
export function Status({ status, hasCall }) {
  return html`<span class=${`state ${status === "ACTIVE" && !hasCall ? "" : "halted"}`}>${hasCall && status === "ACTIVE" ? "margin call" : words(status)}</span>`;
}

/**
 * The name of something that each partition has: 1/2 is node 2 of partition 1.
 * @param {{partition?: number}} row
 * @param {string | number} name
 */
export function inPartition({ partition }, name) {
  return partition === undefined ? String(name) : `${partition}/${name}`;
}

/**
 * The partition of a row, if the exchange has several.
 * @param {{row: {partition?: number}}} props
 */
export function Partition({ row }) {
  return row.partition !== undefined && html` <small>partition ${row.partition}</small>`;
}

/** @param {string} name */
export function words(name) {
  return name.toLowerCase().replaceAll("_", " ");
}
