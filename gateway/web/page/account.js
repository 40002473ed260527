/** The view "account": what the account is worth, and what its customer can change. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { AddressDialog, CloseDialog, KeyDialog, ResetDialog, RevokeDialog, SecretDialog, sentenceOf, useLinkHint } from "./account-dialogs.js";
import { Positions } from "./blotter.js";
import { direction, moneyText, toUnits } from "./numbers.js";
import { refreshPortfolio } from "./portfolio.js";
import { request } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { shownTime } from "./times.js";
import { ValueHistory } from "./value-history.js";

/**
 * @typedef {{account: string, email: string | null, isPaper: boolean, isClosed: boolean, resets: string[], maxResets: number, resetCash: string,
 *   refusals: Record<"key" | "email" | "reset" | "close", string | null>}} Customer
 * @typedef {{keyId: string, expires: string | null}} Key
 */

/** The money of the account in windows whose header has no room for it. */
export function MoneyStrip() {
  const portfolio = useStore(store, (state) => state.portfolio);
  const isCounted = useStore(store, (state) => state.status?.isCounted);
  return html`
    <button type="button" class="money-strip" onClick=${() => store.set({ view: "account" })}>
      ${isCounted !== false && html`
        <span><small>Total value</small> <strong>${moneyText(portfolio?.totalValue)}</strong></span>
        <span><small>Cash</small> ${moneyText(portfolio?.cash)}</span>
      `}
      <span class="own-text">Account ›</span>
    </button>
  `;
}

export function AccountView() {
  const isCounted = useStore(store, (state) => state.status?.isCounted);
  const [customer, setCustomer] = useState(/** @type {Customer | null} */ (null));
  const [keys, setKeys] = useState(/** @type {Key[] | null} */ (null));
  const [problem, setProblem] = useState("");
  const [dialog, setDialog] = useState(/** @type {{view: Function, apiKey?: Key} | null} */ (null));
  const load = () => void Promise.all([
    request("GET", "/v1/customer").then(setCustomer), request("GET", "/v1/keys").then((found) => setKeys(found.keys)),
  ]).then(() => setProblem(""), (error) => setProblem(sentenceOf(error)));
  const verification = useStore(store, (state) => state.status?.verification);
  const linkHint = useLinkHint();
  useEffect(load, [verification, linkHint]); // an operator can close the account, and a link changes the address
  /** A request without an answer may have had its effect too. @param {any} [answer] */
  const onClose = (answer) => {
    setDialog(answer?.secret ? { view: SecretDialog, apiKey: answer } : null);
    refreshPortfolio(0);
    load();
  };
  /** @param {string} title @param {string} text @param {string | null} refusal @param {string} button @param {Function} view */
  const row = (title, text, refusal, button, view) => html`
    <li class="short">
      <div><strong>${title}</strong><span class="muted">${refusal ? sentenceOf(refusal) : text}</span></div>
      <button type="button" disabled=${Boolean(refusal)} onClick=${() => setDialog({ view })}>${button}</button>
    </li>
  `;
  return html`
    <main class="notifications account-view scrolls">
      ${isCounted && html`<${Value} customer=${customer} />`}
      <p class="problem" role="alert">${problem}</p>
      <section class="panel" aria-label="API keys">
        <header><h2>API keys</h2></header>
        <ul>
          ${keys?.map((apiKey) => html`
            <li class="short" key=${apiKey.keyId}>
              <div><code>${apiKey.keyId}</code><span class="muted">${endText(apiKey)}</span></div>
              <button type="button" aria-label=${`Revoke ${apiKey.keyId}`} onClick=${() => setDialog({ view: RevokeDialog, apiKey })}>Revoke</button>
            </li>
          `)}
          ${customer && row("New key", "It lets a program such as alpaca-py use this account.", customer.refusals.key, "Make a key", KeyDialog)}
        </ul>
      </section>
      ${customer && html`
        <section class="panel" aria-label="Settings">
          <header><h2>Settings</h2></header>
          <ul>
            ${row("Mail address", `You log in with ${customer.email ?? "it"}, and it gets your notifications.`, customer.refusals.email, "Change address", AddressDialog)}
            ${customer.maxResets > 0 && row(
              "Start again", `With ${moneyText(toUnits(customer.resetCash))} in cash. Resets left: ${customer.maxResets - customer.resets.length}.`,
              customer.refusals.reset, "Reset account", ResetDialog)}
            ${row("Leave", "You cannot open the account again.", customer.isClosed ? "the account is closed" : customer.refusals.close, "Close account", CloseDialog)}
          </ul>
        </section>
      `}
      ${dialog && html`<${dialog.view} customer=${customer} apiKey=${dialog.apiKey} onClose=${onClose} />`}
    </main>
  `;
}

/** @param {Key} key */
function endText({ expires }) {
  return expires ? `${Date.parse(expires) < Date.now() ? "Expired" : "Expires"} ${shownTime(expires).slice(0, 16)}` : "Does not expire";
}

/** @param {{customer: Customer | null}} props */
function Value({ customer }) {
  const portfolio = useStore(store, (state) => state.portfolio);
  const account = useStore(store, (state) => state.user?.account);
  return html`
    <section class="panel" aria-label="Value">
      <header><h2>${customer?.isPaper ? "Paper account" : "Account"} <span class="muted">${account}</span></h2></header>
      <dl class="worth">
        <div class="total"><dt>Total value${portfolio?.isPartial && ", incomplete"}</dt><dd>${moneyText(portfolio?.totalValue)}</dd></div>
        ${!customer?.isClosed && html`<div><dt>Daily P&L</dt><dd class=${direction(portfolio?.dayPnL)}>${moneyText(portfolio?.dayPnL, true)}</dd></div>`}
        <div><dt>Cash</dt><dd>${moneyText(portfolio?.cash)}</dd></div>
        <div><dt>In positions</dt><dd>${moneyText(portfolio && portfolio.totalValue - portfolio.cash)}</dd></div>
      </dl>
      <${ValueHistory} resets=${customer?.resets ?? []} />
    </section>
    ${portfolio && portfolio.holdings.length > 0 && html`
      <section class="panel holdings" aria-label="Positions">
        <header><h2>Positions</h2></header>
        <div class="body scrolls" tabindex="0"><${Positions} rows=${portfolio.holdings} /></div>
      </section>
    `}
  `;
}
