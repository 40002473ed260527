/** The time zone in which the page shows and reads times: the exchange's, the browser's, or UTC. */

import { html } from "./vendor/preact-htm.js";
import { request } from "./requests.js";
import { saveTexts } from "./saved.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { clockText, isZone, startOf, timesOf } from "./zones.js";

const LOCAL = Intl.DateTimeFormat().resolvedOptions().timeZone;

export async function loadExchangeZone() {
  setExchangeZone((await request("GET", "/v1/time")).timeZone);
}

/** @param {string | undefined} zone one that this browser does not know is shown as UTC */
export function setExchangeZone(zone) {
  store.set({ exchangeZone: zone && isZone(zone) ? zone : "UTC" });
}

/** @param {import("./state.js").State} state */
export function zoneOf({ zoneChoice, exchangeZone }) {
  return zoneChoice === "utc" ? "UTC" : zoneChoice === "local" && isZone(LOCAL) ? LOCAL : exchangeZone;
}

/**
 * A time in the chosen zone as "2030-01-31 16:00:00", or "" if it is none.
 * @param {string | number} time
 */
export function shownTime(time) {
  return clockText(time, zoneOf(store.state));
}

/**
 * The time of day alone.
 * @param {string | number} time
 */
export function timeText(time) {
  return shownTime(time).slice(11) || "–";
}

/**
 * The time of day, with the date unless that is today.
 * @param {string | number} time
 */
export function momentText(time) {
  const text = shownTime(time);
  return text.startsWith(today()) ? text.slice(11) : text || "–";
}

/**
 * The same for a sentence: with the zone.
 * @param {string | number} time
 */
export function namedTime(time) {
  return `${momentText(time)} ${zoneText()}`;
}

/**
 * The heading of a column or a field of times, such as "Entered (New York)".
 * @param {string} text
 */
export function zoned(text) {
  return `${text} (${zoneText().replace(/ time$/, "")})`;
}

/**
 * A time that was typed in the chosen zone, as the API takes it. Any other text stays as it is.
 * @param {string | undefined} clock
 * @param {0 | -1} which the first or the last one, where the clocks repeat an hour
 */
export function typedTime(clock, which) {
  const zone = zoneOf(store.state);
  if (!clock || !/^\d{4}-\d\d-\d\dT[\d:]+$/.test(clock) || Number.isNaN(Date.parse(`${clock}Z`))) return clock;
  // A time that the clocks skip counts from the start of its day.
  const atMs = timesOf(clock, zone).at(which) ?? startOf(clock.slice(0, 10), zone) + Date.parse(`1970-01-01${clock.slice(10)}Z`);
  return Number.isNaN(atMs) ? clock : new Date(atMs).toISOString();
}

/** The chosen zone in words, such as "UTC" or "New York time". */
export function zoneText() {
  const zone = zoneOf(store.state);
  return zone.includes("/") && !zone.startsWith("Etc/") ? `${zone.replace(/.*\//, "").replaceAll("_", " ")} time` : zone;
}

export function today() {
  return shownTime(Date.now()).slice(0, 10);
}

/**
 * Date and time for a table.
 * @param {string | number} time
 */
export function timeCell(time) {
  const text = shownTime(time);
  return text ? html`<time><span class="date">${text.slice(0, 11)}</span>${text.slice(11)}</time>` : "–";
}

export function ZoneChoice() {
  const choice = useStore(store, (state) => state.zoneChoice);
  const exchangeZone = useStore(store, (state) => state.exchangeZone);
  /** @param {any} event */
  const choose = ({ target: { value } }) => {
    saveTexts("zone", [value]);
    const { ticket } = store.state; // its expiry now means another time, and needs another review
    store.set({ zoneChoice: value, ticket: ticket.isSending ? ticket : { ...ticket, review: null } });
  };
  return html`
    <label class="zone">Time zone
      <select value=${choice} onChange=${choose}>
        <option value="exchange">Exchange (${exchangeZone})</option>
        <option value="local">Local (${LOCAL})</option>
        <option value="utc">UTC</option>
      </select>
    </label>
  `;
}
