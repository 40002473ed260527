/** The account's statement: every movement of cash or shares, with running balances. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { countText, direction, toUnits } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { shownTime, timeCell } from "./times.js";

const PAGE_EVENTS = 200;

/**
 * @typedef {{sequence: number, timestamp: string, reason: string, symbol: string | null, quantity: number,
 *   price: string | null, amount: string, cashBalance: string, position: number | null, note: string}} Line
 * @typedef {{since: string | null, lines: Line[], nextCursor: string | null}} Page
 */

/**
 * An amount of the server with separators, and with all its decimals, so that the lines add up.
 * @param {string} amount
 */
export function amountText(amount) {
  return amount.replace(/\d(?=(\d{3})+\.)/g, "$&,").replace("-", "−");
}

/** @param {number} shares */
function sharesText(shares) {
  return countText(shares).replace("-", "−");
}

/** @param {Line} line */
function cells({ timestamp, reason, symbol, quantity, price, amount, cashBalance, position, note }) {
  const units = toUnits(amount) ?? 0;
  return [
    timeCell(timestamp),
    reason[0] + reason.slice(1).toLowerCase().replaceAll("_", " "),
    symbol ?? "",
    quantity ? sharesText(quantity) : "",
    price ?? "",
    html`<span class=${direction(units)}>${Number(amount) ? amountText(amount) : ""}</span>`,
    amountText(cashBalance),
    position === null ? "" : sharesText(position),
    note,
  ];
}

/**
 * The newest page, and the older lines that were loaded before if they join it without a gap.
 * @param {Page} newest
 * @param {Page | null} known
 * @returns {Page}
 */
function refreshed(newest, known) {
  const oldest = newest.lines.at(-1)?.sequence;
  if (!known || !newest.nextCursor || !known.lines.some((line) => line.sequence === oldest)) return newest;
  const older = known.lines.slice(known.lines.map((line) => line.sequence).lastIndexOf(Number(oldest)) + 1);
  return { since: newest.since, lines: [...newest.lines, ...older], nextCursor: known.nextCursor };
}

export function Statement() {
  const [page, setPage] = useState(/** @type {Page | null} */ (null));
  const [problem, setProblem] = useState("");
  const portfolio = useStore(store, (state) => state.portfolio); // loaded after each fill, and regularly
  /**
   * @param {string | null} cursor
   * @param {() => boolean} isWanted
   */
  const load = async (cursor, isWanted = () => true) => {
    try {
      /** @type {Page} */
      const found = await requestOnce("GET", `/v1/statement?limit=${PAGE_EVENTS}${cursor ? `&cursor=${cursor}` : ""}`);
      if (!isWanted()) return;
      setPage((/** @type {Page | null} */ known) => !cursor ? refreshed(found, known)
        : known?.nextCursor === cursor ? { ...found, lines: [...known.lines, ...found.lines] } : known);
      setProblem("");
    } catch (error) {
      if (isWanted()) setProblem(messageOf(error));
    }
  };
  useEffect(() => {
    let isWanted = true;
    void load(null, () => isWanted || !page);
    return () => {
      isWanted = false;
    };
  }, [portfolio]);

  const cursor = page?.nextCursor ?? null;
  const text = problem ? `The statement is incomplete: ${problem}`
    : !page ? "Loading …"
    : !page.since ? "This exchange does not track balances or positions."
    : `The statement reaches back to ${shownTime(page.since)}${page.lines.length ? "" : ", and has no lines yet"}.`;
  return html`
    ${page && page.lines.length > 0 && html`
      <${Table} caption="Statement, the newest line first" rows=${page.lines} cells=${cells}
        heads=${["Time", "Reason", "Symbol", "~Shares#", "~Price#", "Amount#", "Cash#", "~Position#", "~Note"]} />
    `}
    <p class="empty">${text} ${(problem || cursor) && html`
      <button type="button" onClick=${() => void load(problem ? null : cursor)}>${problem ? "Try again" : "Show older"}</button>
    `}</p>
  `;
}
