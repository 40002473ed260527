/** The time zone in which the page shows and reads times: the exchange's, the browser's, or UTC. */

import { html } from "./vendor/preact-htm.js";
import { request } from "./requests.js";
import { saveTexts } from "./saved.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { clockText, isZone } from "./zones.js";

const LOCAL = Intl.DateTimeFormat().resolvedOptions().timeZone;

export async function loadExchangeZone() {
  const { timeZone } = await request("GET", "/v1/time");
  store.set({ exchangeZone: timeZone && isZone(timeZone) ? timeZone : "UTC" });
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
 * The same for a sentence: with the zone, and without the date if that is today.
 * @param {string | number} time
 */
export function namedTime(time) {
  const text = shownTime(time);
  return `${text.startsWith(today()) ? text.slice(11) : text} ${zoneText()}`;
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
