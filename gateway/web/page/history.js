/** A list of the gateway, the newest row first. Older pages are loaded on request. */

import { includes, later, numbersIn } from "./positions.js";
import { messageOf, request } from "./requests.js";

const PAGE_ROWS = 200;
const NEW_ROWS_MAX = 5_000;

/**
 * `fromMs` is included and `toMs` is not; null: no bound.
 * @typedef {{fromMs: number | null, toMs: number | null}} Period
 */

/**
 * The parameters for a period, each after an ampersand.
 * @param {Period} period
 */
export function periodQuery({ fromMs, toMs }) {
  return Object.entries({ from: fromMs, to: toMs }).map(([name, atMs]) => (atMs === null ? "" : `&${name}=${new Date(atMs).toISOString()}`)).join("");
}

/** @template {{sequence: number, timestamp: string | number}} T */
export class History {
  /**
   * @param {{path: string, field: string, rowOf: (found: any) => T, keyOf: (row: T) => string | number,
   *   onChange: () => void}} source
   */
  constructor(source) {
    this._source = source;
    /** The rows of the loaded pages. @type {Map<string | number, T>} */
    this._listed = new Map();
    /** Rows that the stream has added since, the oldest first. @type {Map<string | number, {row: T, since: number}>} */
    this._new = new Map();
    /** The pages and their total include all rows up to this position. @type {number | string} */
    this._sequence = 0;
    /** Which older rows the gateway may lack. */
    this._incomplete = "";
    /** @type {number | null} */
    this._total = null;
    /** @type {string | null} */
    this._cursor = null;
    this._problem = "";
    /** @type {Period} */
    this._period = { fromMs: null, toMs: null };
    /** Identifies the request whose answer counts. @type {object | null} */
    this._loading = null;
  }

  /** @returns {import("./state.js").List<T>} */
  get list() {
    const rows = [...this._new.values()].reverse().map(({ row }) => row).concat([...this._listed.values()]);
    const hasMore = this._cursor !== null;
    const isCounted = !periodQuery(this._period); // the gateway does not count the rows of a period
    const total = this._total === null ? null : isCounted ? this._total + this._new.size : rows.length;
    return { rows, total, hasMore, problem: this._problem, incomplete: this._incomplete, isAtLeast: hasMore && !isCounted };
  }

  /**
   * List the rows of another period.
   * @param {Period} period
   */
  show(period) {
    if (periodQuery(period) === periodQuery(this._period)) return;
    [this._period, this._sequence, this._total, this._cursor, this._problem] = [period, 0, null, null, ""];
    this._listed.clear();
    this._new.clear();
    this._source.onChange();
    void this.reload();
  }

  /** Drop the rows that the stream has added. */
  forget() {
    this._new.clear();
  }

  /** Start again with the newest page. */
  reload() {
    return this._load(null);
  }

  /** Load the next page, or repeat what has failed. */
  async loadMore() {
    if (!this._loading) await this._load(this._cursor);
  }

  /**
   * Remove a row that no longer belongs to the list. It may lie in a page that is not loaded.
   * @param {(row: T) => boolean} isGone
   */
  remove(isGone) {
    for (const [key, { row }] of this._new) if (isGone(row)) this._new.delete(key);
    void this.reload();
  }

  /** @param {T} row a row that its event has just made */
  add(row) {
    const key = this._source.keyOf(row);
    const [atMs, { fromMs, toMs }] = [new Date(row.timestamp).getTime(), this._period];
    if (atMs < (fromMs ?? 0) || atMs >= (toMs ?? Infinity)) return;
    if (includes(this._sequence, row.sequence) || this._new.has(key)) return;
    this._new.set(key, { row, since: row.sequence });
    if (this._new.size > NEW_ROWS_MAX && !this._loading) void this.reload();
  }

  /**
   * Change a row if it is loaded.
   * @param {string | number} key
   * @param {(row: T) => T} change
   */
  update(key, change) {
    const [added, listed] = [this._new.get(key), this._listed.get(key)];
    if (added) added.row = change(added.row);
    if (listed) this._listed.set(key, change(listed));
  }

  /** @param {string | null} cursor */
  async _load(cursor) {
    const { path, field, rowOf, keyOf, onChange } = this._source;
    const loading = this._loading = {};
    try {
      const answer = await request("GET", `${path}?limit=${PAGE_ROWS}${periodQuery(this._period)}${cursor ? `&cursor=${cursor}` : ""}`);
      if (loading !== this._loading) return;
      /** @type {{sequence: number}[]} */
      const found = answer[field];
      if (!cursor) {
        this._listed.clear();
        this._total = answer.total ?? 0;
        // A row that was made after the last event of the newest page is in neither page nor total.
        // The cursor follows the newest row of a partition that has none on this page.
        const known = [...found.map((each) => each.sequence), ...numbersIn(answer.nextCursor ?? 1).map((each) => each - 1)];
        this._sequence = known.reduce(later, /** @type {number | string} */ (0));
        for (const [key, { since }] of this._new) if (includes(this._sequence, since)) this._new.delete(key);
      }
      for (const row of found.map(rowOf)) this._listed.set(keyOf(row), row);
      this._cursor = answer.nextCursor;
      this._incomplete = answer.incomplete ?? "";
      this._problem = "";
    } catch (error) {
      if (loading !== this._loading) return;
      this._problem = messageOf(error);
    }
    this._loading = null;
    onChange();
  }
}
