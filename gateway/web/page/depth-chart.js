/** How much stands in the book up to each price. */

import { html, useState } from "./vendor/preact-htm.js";
import { countText, priceText } from "./numbers.js";
import { store } from "./state.js";
import { useStore } from "./store.js";

const WIDTH = 1000;
const HEIGHT = 100;
const MEDIANS_IN_VIEW = 3;
const TICKS_IN_VIEW = 10;
const MARGIN = 1.08;

/** @typedef {import("./state.js").Level} Level */

export function DepthChart() {
  const book = useStore(store, (state) => state.book);
  const tick = useStore(store, (state) => state.instruments.get(state.symbol)?.tick ?? 100);
  const [showsTable, setShowsTable] = useState(false);
  const [bids, asks] = [sums(book?.bids ?? []), sums(book?.asks ?? [])];
  const isEmpty = !bids.length && !asks.length;
  return html`
    <section class="panel depth" aria-labelledby="depth-title">
      <header>
        <h2 id="depth-title">Depth</h2>
        ${!isEmpty && html`
          <dl class="facts legend">
            <div><dt>Bids</dt><dd class="up">${countText(bids[bids.length - 1]?.total ?? 0)}</dd></div>
            <div><dt>Asks</dt><dd class="down">${countText(asks[asks.length - 1]?.total ?? 0)}</dd></div>
            <div><dt>Spread</dt><dd>${bids.length && asks.length ? priceText(asks[0].price - bids[0].price) : "–"}</dd></div>
          </dl>
        `}
        <button type="button" class="quiet" aria-pressed=${showsTable} onClick=${() => setShowsTable(!showsTable)}>Table</button>
      </header>
      <div class="body">
        ${isEmpty ? html`<p class="empty over">The book is empty.</p>`
          : showsTable ? html`<${DepthTable} bids=${bids} asks=${asks} />`
          : html`<${Steps} ...${nearMarket(bids, asks, tick)} />`}
      </div>
    </section>
  `;
}

/**
 * @param {Level[]} levels
 * @returns {{price: number, total: number}[]}
 */
function sums(levels) {
  let total = 0;
  return levels.map(({ price, quantity }) => ({ price, total: (total += quantity) }));
}

/**
 * The part of the book that the chart shows. It reaches a few times as far from the middle as the
 * median price does, so distant orders change neither of its scales. `beyond` counts their shares.
 * @param {{price: number, total: number}[]} allBids
 * @param {{price: number, total: number}[]} allAsks
 * @param {number} tick
 */
export function nearMarket(allBids, allAsks, tick) {
  const middle = allBids.length && allAsks.length ? (allBids[0].price + allAsks[0].price) / 2 : (allBids[0] ?? allAsks[0]).price;
  const distances = [...allBids, ...allAsks].map(({ price }) => Math.abs(price - middle)).sort((a, b) => a - b);
  const limit = Math.max(MEDIANS_IN_VIEW * distances[(distances.length - 1) >> 1], TICKS_IN_VIEW * tick);
  const reach = MARGIN * Math.max(tick, ...distances.filter((distance) => distance <= limit));
  const [bids, asks] = [allBids, allAsks].map((side) => side.filter(({ price }) => Math.abs(price - middle) <= reach));
  const beyond = [[allBids, bids], [allAsks, asks]].map(([all, near]) => (all.at(-1)?.total ?? 0) - (near.at(-1)?.total ?? 0));
  return { bids, asks, middle, reach, beyond, tick };
}

/** @param {ReturnType<typeof nearMarket>} props */
function Steps({ bids, asks, middle, reach, beyond, tick }) {
  /** @param {number} price */
  const label = (price) => priceText(Math.max(0, Math.round(price / tick) * tick));
  const most = Math.max(...[...bids, ...asks].map(({ total }) => total));
  /** @param {number} price */
  const x = (price) => Math.round(((price - middle) / reach / 2 + 0.5) * WIDTH * 10) / 10;
  /** @param {number} total */
  const y = (total) => Math.round((1 - (total / most) * 0.92) * HEIGHT * 10) / 10;
  /** @param {{price: number, total: number}[]} side @param {number} end */
  const path = (side, end) => {
    if (!side.length) return { area: "", line: "" };
    const steps = side.map(({ price, total }) => `H${x(price)}V${y(total)}`).join("");
    const line = `M${x(side[0].price)} ${HEIGHT}${steps}H${end}`;
    return { line, area: `${line}V${HEIGHT}Z` };
  };
  const [bid, ask] = [path(bids, 0), path(asks, WIDTH)];
  return html`
    <div class="steps">
      <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" role="img"
        aria-label="Depth of the book. The button Table shows the same as a table.">
        <path class="area bid" d=${bid.area} /><path class="line bid" d=${bid.line} />
        <path class="area ask" d=${ask.area} /><path class="line ask" d=${ask.line} />
      </svg>
      <p class="axis" aria-hidden="true">
        <span>${label(middle - reach)}${beyond[0] > 0 && ` · ${countText(beyond[0])} more below`}</span>
        <span>${priceText(middle)}</span>
        <span>${beyond[1] > 0 && `${countText(beyond[1])} more above · `}${label(middle + reach)}</span>
      </p>
    </div>
  `;
}

/** @param {{bids: {price: number, total: number}[], asks: {price: number, total: number}[]}} props */
function DepthTable({ bids, asks }) {
  const rows = Array.from({ length: Math.max(bids.length, asks.length) }, (_, at) => [bids[at], asks[at]]);
  return html`
    <div class="scrolls" tabindex="0">
      <table>
        <caption class="hidden">Quantity in the book up to each price</caption>
        <thead><tr>${["Bids up to", "Bid", "Ask", "Asks up to"].map((name) => html`<th scope="col" class="number">${name}</th>`)}</tr></thead>
        <tbody>
          ${rows.map(([bid, ask], at) => html`
            <tr key=${at}>
              <td class="number">${bid ? countText(bid.total) : ""}</td><td class="number up">${bid ? priceText(bid.price) : ""}</td>
              <td class="number down">${ask ? priceText(ask.price) : ""}</td><td class="number">${ask ? countText(ask.total) : ""}</td>
            </tr>
          `)}
        </tbody>
      </table>
    </div>
  `;
}
