/** Lists of any length. Only the rows in view are drawn. */

import { html, useLayoutEffect, useRef, useState } from "./vendor/preact-htm.js";

const SPARE_ROWS = 4;
const SHORT_ROWS = 40;

/**
 * The rows of a list that its nearest `.scrolls` shows. The rows have one height and are children of
 * the element with `ref`, beside two of class `spacer` that stand for the others.
 * @param {number} count
 */
export function useVisibleRows(count) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const [view, setView] = useState({ top: 0, shown: 0, rowPx: 25 });

  useLayoutEffect(() => {
    const list = /** @type {HTMLElement} */ (ref.current);
    const frame = /** @type {HTMLElement} */ (list.closest(".scrolls"));
    const measure = () => setView((known) => {
      const measuredPx = list.querySelector(":scope > :not(.spacer)")?.getBoundingClientRect().height || known.rowPx;
      // Far down a long list the browser's heights vary by a fraction of a pixel.
      const rowPx = Math.abs(measuredPx - known.rowPx) < 0.1 ? known.rowPx : measuredPx;
      const abovePx = frame.getBoundingClientRect().top - list.getBoundingClientRect().top;
      const top = Math.max(0, Math.floor(abovePx / rowPx) - SPARE_ROWS);
      const shown = frame.clientHeight && Math.ceil(frame.clientHeight / rowPx) + 2 * SPARE_ROWS;
      return top === known.top && shown === known.shown && rowPx === known.rowPx ? known : { top, shown, rowPx };
    });
    const observer = new ResizeObserver(measure); // also measures at once
    observer.observe(frame);
    frame.addEventListener("scroll", measure, { passive: true });
    return () => {
      observer.disconnect();
      frame.removeEventListener("scroll", measure);
    };
  }, [count > 0 && view.shown > 0]);

  const first = Math.max(0, Math.min(view.top, count - view.shown));
  const end = Math.min(count, first + view.shown);
  return { ref, first, end, rowPx: view.rowPx, beforePx: first * view.rowPx, afterPx: (count - end) * view.rowPx };
}

/** @param {{title: string, children?: any}} props */
export function Section({ title, children }) {
  return html`
    <section class="panel" aria-label=${title}>
      <header><h2>${title}</h2></header>
      <div class="body scrolls" tabindex="0">${children}</div>
    </section>
  `;
}

/**
 * Heads of numbers end with #, and those that a phone has no room for start with ~. `cells` makes the
 * cells of a row. `keyOf` tells rows apart that may change their places, so that the focus stays.
 * @template T
 * @param {{caption: string, heads: string[], rows: T[], cells: (row: T) => unknown[],
 *   keyOf?: (row: T) => string | number}} props
 */
export function Table({ caption, heads, rows, cells, keyOf }) {
  const visible = useVisibleRows(rows.length);
  const isLong = rows.length > SHORT_ROWS;
  const [first, end] = isLong ? [visible.first, visible.end] : [0, rows.length];
  const classes = heads.map((head) => `${head.endsWith("#") ? "number" : ""} ${head.startsWith("~") ? "minor" : ""}`);
  /** @param {string} key @param {number} px */
  const spacer = (key, px) => isLong && html`<tr key=${key} class="spacer" aria-hidden="true" style=${{ height: `${px}px` }}></tr>`;
  return html`
    <table class=${isLong ? "long" : ""} aria-rowcount=${rows.length + 1}>
      <caption class="hidden">${caption}</caption>
      <thead><tr aria-rowindex="1">${heads.map((head, at) => html`
        <th scope="col" class=${classes[at]}>${head.replace(/[~#]/g, "") || html`<span class="hidden">Actions</span>`}</th>
      `)}</tr></thead>
      <tbody ref=${visible.ref}>
        ${spacer("before", visible.beforePx)}
        ${rows.slice(first, end).map((row, at) => html`
          <tr key=${keyOf?.(row) ?? first + at} aria-rowindex=${first + at + 2}>
            ${cells(row).map((cell, column) => html`<td class=${classes[column]}>${cell}</td>`)}
          </tr>
        `)}
        ${spacer("after", visible.afterPx)}
      </tbody>
    </table>
  `;
}
