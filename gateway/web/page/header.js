/** The instrument, the account, and the state of the connection. */

import { html, useEffect, useMemo, useState } from "./vendor/preact-htm.js";
import { STATES, conditionsOf, isStale } from "./conditions.js";
import { UserButtons } from "./login.js";
import { useTicks } from "./market.js";
import { openMarkets } from "./markets.js";
import { NotificationsButton } from "./notifications.js";
import { countText, direction, moneyText, percentText, priceText } from "./numbers.js";
import { AFTER_TRADES_MS, heldPrices, refreshPortfolio } from "./portfolio.js";
import { Countdown, useIsTeam } from "./ranking.js";
import { logOut } from "./session.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { otherTheme } from "./theme.js";
import { shownTime, zoneText } from "./times.js";

const HOLDINGS_FOLLOWED = 50; // a trade in a smaller one does not reload the portfolio

export function Header() {
  const user = useStore(store, (state) => state.user);
  const view = useStore(store, (state) => state.view);
  const theme = useStore(store, (state) => state.theme);
  const stale = useStore(store, isStale);
  const isTeam = useIsTeam();
  const colours = theme === "dark" ? "Light colours" : "Dark colours";
  return html`
    <header class=${`top ${stale ? "stale" : ""}`}>
      <h1 class="brand"><img src="icon.svg" alt="Exchange" width="18" height="18" /></h1>
      <nav class="views" aria-label="Views">
        ${[["trading", "Trade"], ["account", "Account"], ...(isTeam ? [["ranking", "Ranking"]] : []), ["status", "Status"]].map(([name, text]) => html`
          <button type="button" aria-current=${view === name ? "page" : undefined}
            onClick=${() => store.set({ view: name })}>${text}</button>
        `)}
      </nav>
      ${view === "trading" && html`<${Instrument} />`}
      <span class="space"></span>
      <${Countdown} />
      <${Account} />
      <${Connection} />
      <span class="tools">
        <${NotificationsButton} isCurrent=${view === "notifications"} />
        <button type="button" class="quiet" onClick=${() => store.set({ theme: otherTheme() })}
          aria-label=${colours} title=${colours}>${theme === "dark" ? "☀" : "☾"}</button>
        <${UserButtons} user=${user?.user} logOut=${logOut} />
      </span>
    </header>
  `;
}

/**
 * What an order in the selected instrument meets: the name of a class, and a word.
 * @param {import("./state.js").State} state
 */
function stateOf(state) {
  const first = conditionsOf(state).find((each) => each.label);
  if (first) return `${first.kind === "bad" ? "halted" : "auction"}|${first.label}`;
  return state.status?.instrument?.symbol === state.symbol ? `trading|${STATES.TRADING[0]}` : "|";
}

function Instrument() {
  const symbol = useStore(store, (state) => state.symbol);
  const quote = useStore(store, (state) => state.quotes[state.symbol]);
  const close = useStore(store, (state) => state.closes[state.symbol]);
  const [kind, label] = useStore(store, stateOf).split("|");
  const last = quote?.last ?? null;
  const way = direction(last === null || !close ? 0 : last - close);
  return html`
    <div class="instrument">
      <button type="button" class="quiet symbol" title="Find an instrument" onClick=${openMarkets}>${symbol || "–"}</button>
      <strong class=${`last ${way}`}>${priceText(last)}</strong>
      <span class=${`change ${way}`}>${percentText(last, close)}</span>
      <dl class="facts">
        <div><dt>Bid</dt><dd>${priceText(quote?.bid)}</dd></div>
        <div><dt>Ask</dt><dd>${priceText(quote?.ask)}</dd></div>
        <div><dt>Volume</dt><dd>${countText(quote?.volume)}</dd></div>
      </dl>
      ${label && html`<span class=${`state ${kind}`}>${label}</span>`}
    </div>
  `;
}

function Account() {
  const portfolio = useStore(store, (state) => state.portfolio);
  const account = useStore(store, (state) => state.user?.account);
  const isCounted = useStore(store, (state) => state.status?.isCounted);
  const prices = useStore(store, heldPrices);
  useEffect(() => {
    if (prices) refreshPortfolio(AFTER_TRADES_MS);
  }, [prices]);
  useTicks(useMemo(() => [...(portfolio?.holdings ?? [])]
    .sort((a, b) => Math.abs(b.quantity * b.mark) - Math.abs(a.quantity * a.mark))
    .slice(0, HOLDINGS_FOLLOWED).map((each) => each.symbol), [portfolio]));
  const known = isCounted ? portfolio : null;
  const [total, dayPnL] = [known?.totalValue, known?.dayPnL];
  return html`
    <dl class="facts account">
      <div class="wide"><dt>Account</dt><dd>${account}</dd></div>
      ${isCounted === false ? html`<div class="wide"><dt>Balances</dt><dd>not tracked</dd></div>` : html`
        <div class="wide minor"><dt>Cash</dt><dd>${moneyText(known?.cash)}</dd></div>
        <div class="wide"><dt>Total value</dt><dd>${moneyText(total)}</dd></div>
        <div><dt>Daily P&L</dt><dd class=${direction(dayPnL)}>${moneyText(dayPnL, true)}</dd></div>
      `}
    </dl>
  `;
}

/** @param {import("./state.js").State} state */
function connectionText(state) {
  if (!state.connected || state.outage?.isSilent) return state.wasConnected ? "Reconnecting" : "Connecting";
  return isStale(state) ? "Old values" : "Live";
}

function Connection() {
  const text = useStore(store, connectionText);
  const [now, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return html`
    <button type="button" class=${`quiet connection ${text === "Live" ? "live" : "lost"}`} title="State of the exchange"
      onClick=${() => store.set({ view: "status" })}>
      <span class="dot" aria-hidden="true"></span><span role="status">${text}</span>
      <time class="wide" title=${zoneText()}>${shownTime(now).slice(11)}</time>
    </button>
  `;
}
