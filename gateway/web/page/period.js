/** The dates of the lists of fills and orders, and the export of these lists. */

import { html, useEffect, useRef, useState } from "./vendor/preact-htm.js";
import { csvLine, saveFile } from "./csv.js";
import { periodQuery } from "./history.js";
import { notify } from "./notices.js";
import { countText, countedText } from "./numbers.js";
import { orders } from "./orders.js";
import { isLoggedOut, messageOf, request } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { today, zoneOf } from "./times.js";
import { dateAfter, offsetText, startOf } from "./zones.js";

const [FIRST_DATE, LAST_DATE] = ["2000-01-01", "2199-12-31"];
const PAGE_ROWS = 500;
const EXPORT_ROWS_MAX = 1_000_000;
const TIME_FIELDS = ["timestamp", "updated", "expireTime"];
/** @type {[string, number][]} */
const SHORTCUTS = [["Today", 1], ["7 days", 7], ["30 days", 30], ["All", 0]];

/** The columns of a file are fields of the gateway's list, under the same names. */
const EXPORTS = {
  fills: {
    path: "/v1/portfolio/history", field: "trades", noun: "fill",
    columns: ["timestamp", "symbol", "side", "quantity", "price", "fee", "liquidity", "tradeId", "orderId", "clientOrderId", "venue"],
  },
  orders: {
    path: "/v1/orders", field: "orders", noun: "order",
    columns: [
      "timestamp", "symbol", "side", "type", "timeInForce", "quantity", "price", "status", "filledQty", "avgPrice", "reason",
      "updated", "orderId", "clientOrderId", "session", "stopPrice", "trailAmount", "peg", "pegOffset", "expireTime",
      "displayQuantity", "displayRange", "minQuantity", "hidden", "postOnly", "allOrNone",
    ],
  },
};

/**
 * The times between the chosen dates, which are both included; a text if the dates are wrong.
 * @param {import("./state.js").State} state
 * @returns {import("./history.js").Period | string}
 */
function periodOf(state) {
  const { from, to } = state.dates;
  if ([from, to].some((date) => date && (date.length !== 10 || date < FIRST_DATE || date > LAST_DATE))) {
    return "Choose dates from 2000 to 2199.";
  }
  if (from && to && from > to) return "The first date is after the last one.";
  const zone = zoneOf(state);
  return { fromMs: from ? startOf(from, zone) : null, toMs: to ? startOf(dateAfter(to, 1), zone) : null };
}

/** Keep both lists at the chosen dates, in the chosen zone. */
export function usePeriod() {
  const dates = useStore(store, (state) => state.dates);
  const zone = useStore(store, zoneOf);
  useEffect(() => {
    const period = periodOf(store.state);
    if (typeof period !== "string") for (const list of [orders.all, orders.fills]) list.show(period);
  }, [dates, zone]);
}

/** @param {{list: keyof typeof EXPORTS}} props */
export function PeriodBar({ list }) {
  const dates = useStore(store, (state) => state.dates);
  const [rowsRead, setRowsRead] = useState(/** @type {number | null} */ (null));
  const running = useRef(/** @type {object | null} */ (null));
  const period = periodOf(store.state);
  /** @param {number} days */
  const lastDays = (days) => ({ from: days ? dateAfter(today(), 1 - days) : "", to: "" });
  /** @param {"from" | "to"} end @param {string} text */
  const field = (end, text) => html`
    <label>${text}<input type="date" min=${FIRST_DATE} max=${LAST_DATE} value=${dates[end]}
      onChange=${(/** @type {any} */ event) => store.set({ dates: { ...store.state.dates, [end]: event.target.value } })} /></label>
  `;
  const stop = () => {
    running.current = null;
    setRowsRead(null);
  };
  const start = async () => {
    if (typeof period === "string") return;
    const run = running.current = {};
    setRowsRead(0);
    try {
      await exportList(list, period, (count) => running.current === run && (setRowsRead(count), true));
    } catch (error) {
      if (running.current === run && !isLoggedOut(error)) notify("bad", `No file was written: ${messageOf(error)}`);
    }
    if (running.current === run) stop();
  };
  return html`
    <div class="period">
      <div class="choices" role="group" aria-label="Period">
        ${SHORTCUTS.map(([text, days]) => html`
          <button type="button" aria-pressed=${!dates.to && dates.from === lastDays(days).from}
            onClick=${() => store.set({ dates: lastDays(days) })}>${text}</button>
        `)}
      </div>
      <div class="dates">${field("from", "From")}${field("to", "To")}</div>
      <p class="problem" role="status">${typeof period === "string" ? period : ""}</p>
      <button type="button" class="export" disabled=${typeof period === "string" && rowsRead === null}
        onClick=${(/** @type {MouseEvent} */ event) => event.detail > 1 || (rowsRead === null ? start() : stop())}>
        ${rowsRead === null ? "Export CSV" : `Stop export (${countText(rowsRead)} rows)`}
      </button>
    </div>
  `;
}

/**
 * Read every page of a list and save it as one file, the oldest row first. There is either a whole
 * file or none. Throws an Error with the reason.
 * @param {keyof typeof EXPORTS} list
 * @param {import("./history.js").Period} period
 * @param {(rowsRead: number) => boolean} goesOn
 */
async function exportList(list, period, goesOn) {
  const { path, field, noun, columns } = EXPORTS[list];
  const { user, dates } = store.state;
  const zone = zoneOf(store.state);
  /** @param {any} row */
  const lineOf = (row) => csvLine(columns.map((name) => (row[name] && TIME_FIELDS.includes(name) ? offsetText(row[name], zone) : row[name])));
  const parts = [];
  let [cursor, count, incomplete] = ["", 0, ""];
  do {
    const page = await request("GET", `${path}?limit=${PAGE_ROWS}${periodQuery(period)}${cursor && `&cursor=${cursor}`}`);
    count += page[field].length;
    if (!goesOn(count)) return;
    if (page.stale) throw new Error("The gateway cannot reach the exchange, so its list may be incomplete. Try again later.");
    if (Math.max(count, page.total ?? 0) > EXPORT_ROWS_MAX) {
      throw new Error(`A file can have ${countText(EXPORT_ROWS_MAX)} rows. Choose a shorter period.`);
    }
    parts.push(page[field].reverse().map(lineOf).join(""));
    cursor = page.nextCursor;
    incomplete = page.incomplete ?? "";
  } while (cursor);
  const name = [list, user?.account, dates.from && `from-${dates.from}`, `to-${dates.to || today()}`].filter(Boolean).join("-");
  saveFile(`${name}.csv`, csvLine(columns), ...parts.reverse());
  notify("good", `Exported ${countedText(count, noun)}${incomplete && `, but ${incomplete}`}`);
}
