/** All instruments, the favourites first. Those in view have their last prices. */

import { html, useEffect, useMemo, useState } from "./vendor/preact-htm.js";
import { once } from "./dialog.js";
import { findInstruments } from "./find.js";
import { listedSymbols, select, toggleFavourite, useLastPrice } from "./market.js";
import { countText, direction, percentText, priceText } from "./numbers.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { useVisibleRows } from "./table.js";

/** Show the list, which a small window hides, and put the cursor into its field. */
export function openMarkets() {
  store.set({ tab: "markets", view: "trading" });
  store.flush(() => document.getElementById("find-symbol")?.focus());
}

/** @param {string} symbol */
function choose(symbol) {
  select(symbol);
  store.set({ tab: "chart" });
}

export function Markets() {
  const instruments = useStore(store, (state) => state.instruments);
  const selected = useStore(store, (state) => state.symbol);
  const [filter, setFilter] = useState("");
  const favourites = useStore(store, (state) => state.favourites);
  const symbols = useMemo(
    () => (filter.trim() ? findInstruments(instruments, filter) : listedSymbols({ instruments, favourites })),
    [instruments, favourites, filter],
  );
  const { ref, first, end, rowPx, beforePx, afterPx } = useVisibleRows(symbols.length);

  useEffect(() => {
    const frame = /** @type {HTMLElement} */ (ref.current?.parentElement);
    const topPx = filter ? 0 : symbols.indexOf(selected) * rowPx;
    if (topPx < frame.scrollTop || topPx + rowPx > frame.scrollTop + frame.clientHeight) {
      frame.scrollTop = topPx - frame.clientHeight / 2;
    }
  }, [filter, filter ? "" : selected, rowPx]);

  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const field = /** @type {HTMLInputElement} */ (event.target);
    const [best] = event.key === "Enter" && field.value.trim() ? findInstruments(instruments, field.value) : [];
    if (event.key === "Escape") setFilter("");
    if (!best) return;
    choose(best);
    setFilter("");
    field.blur();
  };

  return html`
    <section class="panel markets" aria-labelledby="markets-title">
      <header>
        <h2 id="markets-title">Markets</h2>
        <input type="search" id="find-symbol" value=${filter} placeholder="Symbol or name" title="Key /" aria-label="Find an instrument"
          autocomplete="off" autocapitalize="off" spellcheck=${false}
          onInput=${(/** @type {any} */ event) => setFilter(event.target.value)} onKeyDown=${onKeyDown} />
      </header>
      <div class="body scrolls">
        <ul ref=${ref}>
          <li key="before" class="spacer" aria-hidden="true" style=${{ height: `${beforePx}px` }}></li>
          ${symbols.slice(first, end).map((symbol, at) => html`
            <li key=${symbol} aria-setsize=${symbols.length} aria-posinset=${first + at + 1}><${Market} symbol=${symbol} /></li>
          `)}
          <li key="after" class="spacer" aria-hidden="true" style=${{ height: `${afterPx}px` }}></li>
        </ul>
        ${filter && !symbols.length && html`<p class="empty">No instrument has “${filter.trim().toUpperCase()}” in its symbol or name.</p>`}
      </div>
      <p class="count">${filter && `${countText(symbols.length)} of `}${countText(instruments.size)} listed</p>
    </section>
  `;
}

/** @param {{symbol: string}} props */
function Market({ symbol }) {
  const last = useLastPrice(symbol);
  const close = useStore(store, (state) => state.closes[symbol]);
  const isSelected = useStore(store, (state) => state.symbol === symbol);
  const portfolio = useStore(store, (state) => state.portfolio);
  const held = useMemo(() => portfolio?.holdings.some((each) => each.symbol === symbol), [portfolio, symbol]);
  const isFavourite = useStore(store, (state) => state.favourites.includes(symbol));
  const name = store.state.instruments.get(symbol)?.name;
  const way = direction(last === null || !close ? 0 : last - close);
  return html`
    <button type="button" class="market" aria-pressed=${isSelected} onClick=${() => choose(symbol)}>
      <span class="name">${symbol}${held && html`<i class="mark" title="You have a position"><span class="hidden">, held</span></i>`}</span>
      <small class="company" title=${name}>${name}</small>
      <span class="number">${priceText(last)}</span>
      <span class=${`number ${way}`}>${percentText(last, close)}</span>
    </button>
    <button type="button" class="star" role="checkbox" aria-checked=${isFavourite} aria-label=${`Favourite ${symbol}`}
      title="Favourite (key F)" tabindex=${isSelected ? 0 : -1} onClick=${once(() => toggleFavourite(symbol))}>
      <svg viewBox="0 0 16 16" width="13" height="13" aria-hidden="true"><path d="M8 1.6l2 4.2 4.5.6-3.3 3.2.8 4.5-4-2.2-4 2.2.8-4.5L1.5 6.4 6 5.8z" /></svg>
    </button>
  `;
}
