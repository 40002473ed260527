/** The latest trades of the market in the selected instrument. */

import { html, useEffect, useMemo, useState } from "./vendor/preact-htm.js";
import { countText, direction, priceText, toUnits } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { shownTime, today } from "./times.js";

const TRADES = 100;
const LOOK_MS = 500;
const FIRST_LOOK_MS = 60; // not for each instrument while J is held
const AGE_MS_MAX = 15_000; // a bust of an earlier day changes no tick
const AFTER_FAILURE_MS = 2_000;

/**
 * `move` is the latest change of the price up to this trade.
 * @typedef {{timestamp: string, price: number, quantity: number, matchNumber: number, move: number}} Print
 */

/**
 * @param {any[]} found the newest first
 * @returns {Print[]}
 */
function printsOf(found) {
  const prints = found.map((each) => ({ ...each, price: toUnits(each.price) ?? 0, move: 0 }));
  for (let at = prints.length - 2; at >= 0; at--) prints[at].move = prints[at].price - prints[at + 1].price || prints[at + 1].move;
  return prints;
}

/**
 * The trades of an instrument. They are read again when a tick reports further ones.
 * @param {string} symbol
 */
function useTrades(symbol) {
  const restarts = useStore(store, (state) => state.restarts);
  const [known, setKnown] = useState({ symbol: "", prints: /** @type {Print[]} */ ([]), problem: "" });
  useEffect(() => {
    if (!symbol) return;
    let [seen, readMs, isWanted] = ["", -Infinity, true];
    const look = async () => {
      const quote = store.state.quotes[symbol];
      const now = `${quote?.volume} ${quote?.last}`;
      let pauseMs = LOOK_MS;
      if (!document.hidden && (now !== seen || performance.now() - readMs > AGE_MS_MAX)) {
        try {
          const answer = await requestOnce("GET", `/v1/trades/${encodeURIComponent(symbol)}?limit=${TRADES}`);
          [seen, readMs] = [now, performance.now()];
          if (isWanted) setKnown({ symbol, prints: printsOf(answer.trades), problem: "" });
        } catch (error) {
          [seen, pauseMs] = ["", AFTER_FAILURE_MS];
          if (isWanted) setKnown({ symbol, prints: [], problem: messageOf(error) });
        }
      }
      if (isWanted) timer = setTimeout(() => void look(), pauseMs);
    };
    let timer = setTimeout(() => void look(), FIRST_LOOK_MS);
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [symbol, restarts]);
  return known.symbol === symbol ? known : { prints: [], problem: "Loading …" };
}

export function Trades() {
  const symbol = useStore(store, (state) => state.symbol);
  const fills = useStore(store, (state) => state.fills.rows);
  const { prints, problem } = useTrades(symbol);
  const own = useMemo(() => new Set(fills.slice(0, 10 * TRADES).map((fill) => Number(fill.tradeId))), [fills]);
  const date = today();
  /** @param {Print} print */
  const cells = ({ timestamp, price, quantity, matchNumber, move }) => {
    const time = shownTime(timestamp);
    return [
      html`<time class="muted" title=${time}>${time.startsWith(date) ? time.slice(11) : time.slice(5, 16)}</time>${
        own.has(matchNumber) && html`<i class="mark" title="Your trade"><span class="hidden">, your trade</span></i>`}`,
      html`<span class=${direction(move)}>${priceText(price)}<span class="move">${move > 0 ? "▲" : move < 0 ? "▼" : ""}</span></span>`,
      countText(quantity),
    ];
  };
  return html`
    <section class="panel trades" aria-labelledby="trades-title">
      <header>
        <h2 id="trades-title">Trades <span class="muted">${symbol}</span></h2>
        ${prints.length === TRADES && html`<small>latest ${TRADES}</small>`}
      </header>
      <div class="body scrolls" tabindex="0" role="group" aria-label="Latest trades of the market">
        ${prints.length ? html`
          <${Table} caption="Trades of the market, the newest first" heads=${["Time", "Price#", "Quantity#"]} rows=${prints} cells=${cells} />
        ` : html`<p class="empty">${problem || "No trades yet."}</p>`}
      </div>
    </section>
  `;
}
