/** Start of the page: the login, or the views of a user. */

import { html, render, useEffect } from "./vendor/preact-htm.js";
import { AddressConfirmation, useLinkHint } from "./account-dialogs.js";
import { AccountView, MoneyStrip } from "./account.js";
import { Blotter } from "./blotter.js";
import { CandleChart } from "./candle-chart.js";
import { conditionsOf, isStale } from "./conditions.js";
import { DepthChart } from "./depth-chart.js";
import { startApp } from "./device.js";
import { Dialog } from "./dialog.js";
import { Downloads } from "./downloads.js";
import { FirmDesk } from "./firm.js";
import { Header } from "./header.js";
import { IndexStrip, IndexView } from "./indices.js";
import { KeyList, onKey } from "./keys.js";
import { Ladder } from "./ladder.js";
import { APP_NAME, PendingLogin } from "./login.js";
import { selectFromAddress } from "./market.js";
import { Markets } from "./markets.js";
import { Banners, Notices } from "./notices.js";
import { Notifications } from "./notifications.js";
import { countText } from "./numbers.js";
import { cancelAll } from "./orders.js";
import { Ranking, useIsTeam } from "./ranking.js";
import { logOut, refreshStatus, resume, start } from "./session.js";
import { Entrance, VerificationLink, useHasLink } from "./signup.js";
import { mayTrade, store } from "./state.js";
import { Status } from "./status.js";
import { useStore } from "./store.js";
import { Ticket } from "./ticket.js";
import { ZoneChoice, zoneOf } from "./times.js";
import { Trades } from "./trades.js";

const TABS = [["markets", "Markets"], ["chart", "Chart"], ["ladder", "Book"], ["trade", "Trade"], ["orders", "Orders"]];

function Page() {
  const user = useStore(store, (state) => state.user);
  const reason = useStore(store, (state) => state.loginReason);
  const hasLink = useHasLink();
  const linkHint = useLinkHint();
  if (user === undefined) return html`<p class="starting">Waiting for the exchange …</p>`;
  return html`
    ${user === null || hasLink ? html`<${Entrance} reason=${reason} hint=${linkHint} />`
      : user.pending ? html`<${PendingLogin} title=${APP_NAME} user=${user} resume=${resume} logOut=${logOut} />`
      : user.firm ? html`<${FirmDesk} user=${user} />` : html`<${Workspace} />`}
    <${Notices} />
  `;
}

function Workspace() {
  const tab = useStore(store, (state) => state.tab);
  const view = useStore(store, (state) => state.view);
  const symbol = useStore(store, (state) => state.symbol);
  const stale = useStore(store, isStale);
  useStore(store, zoneOf); // every part below shows its times again
  useEffect(() => {
    addEventListener("keydown", onKey);
    addEventListener("hashchange", selectFromAddress);
    return () => {
      removeEventListener("keydown", onKey);
      removeEventListener("hashchange", selectFromAddress);
    };
  }, []);
  useEffect(() => {
    const timer = setTimeout(refreshStatus, 100); // not for each instrument while J is held
    return () => clearTimeout(timer);
  }, [symbol]);
  return html`
    <${Header} />
    ${view !== "account" && html`<${MoneyStrip} />`}
    <${Conditions} />
    <${VerificationLink} />
    <${IndexStrip} />
    ${view === "status" ? html`<${Status} />` : view === "ranking" ? html`<${Ranking} />`
      : view === "notifications" ? html`<${Notifications} />`
      : view === "account" ? html`<${AccountView} />`
      : view === "index" ? html`<${IndexView} />`
      : view === "downloads" ? html`<${Downloads} />` : html`
      <main class=${`workspace ${stale ? "stale" : ""}`} data-tab=${tab}>
        <${Markets} />
        <div class="charts">
          <${CandleChart} />
          <${DepthChart} />
        </div>
        <${Ladder} />
        <div class="side">
          <${Ticket} />
          <${Trades} />
        </div>
        <${Blotter} />
      </main>
    `}
    <${PhoneTabs} tab=${view === "trading" ? tab : view} />
    <footer class="page-footer">
      <${ZoneChoice} />
      <button type="button" class="quiet" onClick=${() => store.set({ view: "downloads" })}>Historical data</button>
      <span>Press <kbd>?</kbd> for all keys</span>
      <a href="https://www.tradingview.com/" target="_blank" rel="noopener">Charts: TradingView Lightweight Charts™, © 2026 TradingView, Inc.</a>
    </footer>
    <${KeyList} />
    <${Question} />
    <${AddressConfirmation} />
  `;
}

function Conditions() {
  const banners = useStore(store, (state) => JSON.stringify(conditionsOf(state)));
  return html`<${Banners} banners=${JSON.parse(banners)} />`;
}

function Question() {
  const question = useStore(store, (state) => state.question);
  const close = () => store.set({ question: null });
  const confirm = () => {
    const asked = store.state.question;
    close();
    asked?.act();
  };
  return question && html`
    <${Dialog} title=${question.title} button=${question.button} isDanger onSubmit=${confirm} onClose=${close}>
      <p>${question.text}</p>
    <//>
  `;
}

/** @param {{tab: string}} props */
function PhoneTabs({ tab }) {
  const open = useStore(store, (state) => state.openOrders.total);
  const tabs = useIsTeam() ? [...TABS, ["ranking", "Ranking"]] : TABS;
  return html`
    <nav class="phone-tabs" aria-label="Parts of the page">
      ${tabs.map(([name, text]) => html`
        <button type="button" aria-current=${tab === name ? "page" : undefined}
          onClick=${() => store.set(name === "ranking" ? { view: name } : { view: "trading", tab: name })}>
          ${text}${name === "orders" && open ? html` <b>${countText(open)}</b>` : ""}
        </button>
      `)}
      <button type="button" class="cancel-all" disabled=${!mayTrade()} onClick=${cancelAll}>Cancel all</button>
    </nav>
  `;
}

const place = /** @type {HTMLElement} */ (document.getElementById("page"));
place.textContent = "";
render(html`<${Page} />`, place);
void start();
startApp();
