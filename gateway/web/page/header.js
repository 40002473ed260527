/** The instrument, the account, and the state of the connection. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { countText, direction, moneyText, percentText, priceText, timeText } from "./numbers.js";
import { useStore } from "./store.js";
import { logOut, select, store, switchTheme, valueChange } from "./trading.js";

const STATES = { TRADING: "Trading", AUCTION: "Auction", HALTED: "Halted" };

export function Header() {
  const user = useStore(store, (state) => state.user);
  const view = useStore(store, (state) => state.view);
  const theme = useStore(store, (state) => state.theme);
  return html`
    <header class="top">
      <h1 class="brand"><img src="icon.svg" alt="Exchange" width="18" height="18" /></h1>
      <nav class=${`views in-${view}`} aria-label="Views">
        ${[["trading", "Trade"], ["status", "Status"]].map(([name, text]) => html`
          <button type="button" aria-current=${view === name ? "page" : undefined}
            onClick=${() => store.set({ view: name })}>${text}</button>
        `)}
      </nav>
      ${view === "trading" && html`<${Instrument} />`}
      <span class="space"></span>
      <${Account} />
      <${Connection} />
      <button type="button" class="quiet" onClick=${switchTheme}
        aria-label=${theme === "dark" ? "Light colours" : "Dark colours"}
        title=${theme === "dark" ? "Light colours" : "Dark colours"}>${theme === "dark" ? "☀" : "☾"}</button>
      <button type="button" class="quiet user" onClick=${logOut} title="Log out">
        <span class="wide">${user?.user} · </span>log out
      </button>
    </header>
  `;
}

function Instrument() {
  const symbol = useStore(store, (state) => state.symbol);
  const quote = useStore(store, (state) => state.quotes[state.symbol]);
  const close = useStore(store, (state) => state.closes[state.symbol]);
  const instruments = useStore(store, (state) => state.instruments);
  const last = quote?.last ?? null;
  const way = direction(last === null || !close ? 0 : last - close);
  const state = quote?.tradingState ?? "";
  return html`
    <div class="instrument">
      <label class="symbol"><span class="hidden">Instrument</span>
        <select value=${symbol} onChange=${(/** @type {any} */ event) => select(event.target.value)}>
          ${Object.keys(instruments).map((each) => html`<option value=${each}>${each}</option>`)}
        </select>
      </label>
      <strong class=${`last ${way}`}>${priceText(last)}</strong>
      <span class=${`change ${way}`}>${percentText(last, close)}</span>
      <span class=${`state ${state.toLowerCase()}`}>${STATES[/** @type {keyof typeof STATES} */ (state)] ?? state}</span>
      <dl class="facts">
        <div><dt>Bid</dt><dd>${priceText(quote?.bid)}</dd></div>
        <div><dt>Ask</dt><dd>${priceText(quote?.ask)}</dd></div>
        <div><dt>Volume</dt><dd>${countText(quote?.volume)}</dd></div>
      </dl>
    </div>
  `;
}

function Account() {
  const portfolio = useStore(store, (state) => state.portfolio);
  const account = useStore(store, (state) => state.user?.account);
  const change = useStore(store, valueChange);
  const [total, dayPnL] = portfolio ? [portfolio.totalValue + change, portfolio.dayPnL + change] : [];
  return html`
    <dl class="facts account">
      <div class="wide"><dt>Account</dt><dd>${account}</dd></div>
      <div class="wide"><dt>Total value</dt><dd>${moneyText(total)}</dd></div>
      <div><dt>Day P&L</dt>
        <dd class=${direction(dayPnL)}>${moneyText(dayPnL, true)}</dd></div>
    </dl>
  `;
}

function Connection() {
  const connected = useStore(store, (state) => state.connected);
  const wasConnected = useStore(store, (state) => state.wasConnected);
  const [now, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const text = connected ? "Live" : wasConnected ? "Reconnecting" : "Connecting";
  return html`
    <button type="button" class=${`quiet connection ${connected ? "live" : "lost"}`} title="State of the exchange"
      onClick=${() => store.set({ view: "status" })}>
      <span class="dot" aria-hidden="true"></span><span role="status">${text}</span>
      <time class="wide">${timeText(now)}</time>
    </button>
  `;
}
