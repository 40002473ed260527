/** The settlement date and status of each trade, and the statements of days and months. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { saveBlob } from "./csv.js";
import { notify } from "./notices.js";
import { countText } from "./numbers.js";
import { isLoggedOut, messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { amountText } from "./statement.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { today } from "./times.js";
import { isZone, offsetText } from "./zones.js";

const PAGE_ROWS = 200;
const REFRESH_MS = 5000;
/** @type {Record<string, string>} */
const STATUSES = {
  PENDING: "Pending", SETTLED: "Settled", PART: "Partly settled", FAILED: "Failed", BOUGHT_IN: "Bought in", CANCELED: "Cancelled",
};
/** @type {Record<string, string>} */
const KINDS = { ALLOCATION: "allocation", BUST: "bust" };

/**
 * @typedef {{confirmationId: string, kind: string, tradeDate: string, settlementDate: string | null, status: string,
 *   settledOn: string | null, symbol: string, side: string, quantity: number, openQuantity: number, price: string,
 *   amount: string, fee: string, name: string}} Confirmation
 * @typedef {{confirmations: Confirmation[], nextCursor: string | null}} Page
 */

/** @param {Confirmation} row */
function cells({ kind, tradeDate, settlementDate, status, settledOn, symbol, side, quantity, openQuantity, price, amount, fee, name }) {
  const isLate = status === "FAILED" || status === "PART";
  const detail = status === "PART" ? `${countText(openQuantity)} open` : settledOn !== settlementDate && settledOn;
  return [
    tradeDate,
    symbol,
    html`<span class=${side === "BUY" ? "up" : "down"}>${side === "BUY" ? "Buy" : "Sell"}</span> <small>${KINDS[kind]}</small>`,
    countText(quantity),
    price,
    amountText(amount),
    Number(fee) ? amountText(fee) : "",
    settlementDate ?? "",
    html`<span class=${isLate ? "down" : ""}>${STATUSES[status] ?? status}</span> <small>${detail}</small>`,
    name,
  ];
}

/** One page at a time, which is read again regularly: a settlement run changes old rows. */
export function Confirmations() {
  const [status, setStatus] = useState("");
  const [cursors, setCursors] = useState(/** @type {string[]} */ ([]));
  const [page, setPage] = useState(/** @type {Page | null} */ (null));
  const [problem, setProblem] = useState("");
  const cursor = cursors.at(-1);
  useEffect(() => {
    let [isWanted, timer] = [true, 0];
    const load = async () => {
      try {
        const found = await requestOnce("GET", `/v1/confirmations?limit=${PAGE_ROWS}${status && `&status=${status}`}${cursor ? `&cursor=${cursor}` : ""}`);
        if (isWanted) setPage(found);
        if (isWanted) setProblem("");
      } catch (error) {
        if (isWanted) setProblem(messageOf(error));
      }
      if (isWanted) timer = setTimeout(load, REFRESH_MS);
    };
    setPage(null);
    void load();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [status, cursor]);

  const rows = page?.confirmations ?? [];
  const text = problem ? `The confirmations cannot be read: ${problem}` : !page ? "Loading …" : rows.length ? "" : "No confirmations.";
  return html`
    <div class="period">
      <label>Status
        <select value=${status} onChange=${(/** @type {any} */ event) => (setStatus(event.target.value), setCursors([]))}>
          <option value="">All</option>
          ${Object.entries(STATUSES).map(([name, word]) => html`<option value=${name}>${word}</option>`)}
        </select>
      </label>
      ${(cursor || page?.nextCursor) && html`
        <button type="button" disabled=${!cursor} onClick=${() => setCursors(cursors.slice(0, -1))}>Newer</button>
        <button type="button" disabled=${!page?.nextCursor} onClick=${() => setCursors([...cursors, page?.nextCursor ?? ""])}>Older</button>
      `}
    </div>
    <div class="body scrolls" data-list="confirmations" id="list" role="tabpanel" tabindex="0" aria-labelledby="tab-confirmations">
      ${text && html`<p class="empty">${text}</p>`}
      ${rows.length > 0 && html`
        <${Table} caption="Confirmations, the newest first" rows=${rows} cells=${cells} keyOf=${(/** @type {Confirmation} */ row) => row.confirmationId}
          heads=${["~Trade date", "Symbol", "Side", "Shares#", "~Price#", "~Amount#", "~Fee#", "Settles", "Status", "~Client order ID"]} />
      `}
    </div>
  `;
}

/** Saves the statement of the chosen day, or of its month. */
export function StatementBar() {
  const [chosen, setDate] = useState(/** @type {string | null} */ (null));
  const [zone, setZone] = useState("");
  // The days of statements need not be those of the page's zone. A download reports any failure.
  useEffect(() => void requestOnce("GET", "/v1/confirmations?limit=1").then((found) => setZone(found.timeZone), () => {}), []);
  const date = chosen ?? (zone && isZone(zone) ? offsetText(new Date().toISOString(), zone).slice(0, 10) : today());
  const [isMonthly, setMonthly] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const account = useStore(store, (state) => state.user?.account);
  /** @param {"html" | "csv"} format */
  const save = async (format) => {
    const period = isMonthly ? date.slice(0, 7) : date;
    setBusy(true);
    try {
      const text = await requestOnce("GET", `/v1/statement/${period}?format=${format}`);
      saveBlob(`statement-${account}-${period}.${format}`, new Blob([text], { type: `text/${format};charset=utf-8` }));
    } catch (error) {
      if (!isLoggedOut(error)) notify("bad", `No statement was saved: ${messageOf(error)}`);
    }
    setBusy(false);
  };
  return html`
    <div class="period">
      <div class="choices" role="group" aria-label="Period of the statement">
        <button type="button" aria-pressed=${!isMonthly} onClick=${() => setMonthly(false)}>Day</button>
        <button type="button" aria-pressed=${isMonthly} onClick=${() => setMonthly(true)}>Month</button>
      </div>
      <div class="dates">
        <label>${isMonthly ? "Month of" : "Date"}<input type="date" min="2000-01-01" max="2199-12-31" value=${date}
          onInput=${(/** @type {any} */ event) => setDate(event.target.value)} />${zone}</label>
      </div>
      <button type="button" class="export" disabled=${isBusy || !date} onClick=${() => save("html")}>Save HTML</button>
      <button type="button" disabled=${isBusy || !date} onClick=${() => save("csv")}>Save CSV</button>
    </div>
  `;
}
