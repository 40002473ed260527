/** The view of a risk user: the firm's accounts, its limits and its kill switch. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { once } from "./dialog.js";
import { KillDialog, LIMITS, LimitsDialog, limitText, partyText } from "./firm-dialogs.js";
import { UserButtons } from "./login.js";
import { Banners } from "./notices.js";
import { countText, direction, dueText, moneyText, toUnits } from "./numbers.js";
import { isLoggedOut, messageOf, requestOnce } from "./requests.js";
import { logOut } from "./session.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Section, Table } from "./table.js";
import { otherTheme } from "./theme.js";
import { momentText, zoned } from "./times.js";

const REFRESH_MS = 2_000;
const ACTIONS_EVERY = 5; // refreshes; each request counts against the user's rate limit
const TYPING_MS = 200;

/**
 * The answers of `/v1/firm`, read again and again, and at once when an argument changes.
 * @param {string} find
 * @param {boolean} called
 * @param {string} cursor
 * @param {number} changes the number of changes that the user has made
 */
function useFirm(find, called, cursor, changes) {
  const [found, setFound] = useState(/** @type {any} */ (null));
  const [problem, setProblem] = useState("");
  useEffect(() => {
    let stopped = false;
    /** @param {number} round */
    const load = async (round) => {
      try {
        const [firm, list, latest] = await Promise.all([
          requestOnce("GET", "/v1/firm"),
          requestOnce("GET", `/v1/firm/accounts?${new URLSearchParams({ find, called: String(called), cursor })}`),
          round % ACTIONS_EVERY ? null : requestOnce("GET", "/v1/firm/actions"),
        ]);
        if (stopped) return;
        // All tabs of a browser share the cookie, and this one would act for another firm.
        if (firm.firm !== store.state.user?.firm) return location.reload();
        setFound((/** @type {any} */ before) => ({ firm, list, actions: latest?.actions ?? before?.actions ?? [] }));
        setProblem("");
      } catch (error) {
        if (stopped || isLoggedOut(error)) return;
        setProblem(messageOf(error));
      }
      timer = setTimeout(() => void load(round + 1), REFRESH_MS);
    };
    let timer = setTimeout(() => void load(0), find ? TYPING_MS : 0);
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [find, called, cursor, changes]);
  return { found, problem };
}

/** @param {{user: import("./state.js").User}} props */
export function FirmDesk({ user }) {
  const [find, setFind] = useState("");
  const [called, setCalled] = useState(false);
  const [cursors, setCursors] = useState([""]);
  const [changes, setChanges] = useState(0);
  const [dialog, setDialog] = useState(/** @type {any} */ (null));
  const theme = useStore(store, (state) => state.theme);
  const { found, problem } = useFirm(find, called, cursors[cursors.length - 1], changes);
  const whole = { scope: "firm", name: user.firm ?? "" };
  const colours = theme === "dark" ? "Light colours" : "Dark colours";
  const onClose = () => {
    setDialog(null);
    setChanges((count) => count + 1);
  };
  /** @param {string} text @param {boolean} onlyCalled */
  const onFind = (text, onlyCalled) => {
    setFind(text);
    setCalled(onlyCalled);
    setCursors([""]);
  };
  return html`
    <header class="top">
      <h1 class="brand named firm-name"><img src="icon.svg" alt="" width="18" height="18" /> ${user.firm}</h1>
      <button type="button" class="danger" onClick=${once(() => setDialog({ kill: whole }))}>Stop the firm</button>
      <span class="space"></span>
      <span class="tools">
        <button type="button" class="quiet" onClick=${() => store.set({ theme: otherTheme() })}
          aria-label=${colours} title=${colours}>${theme === "dark" ? "☀" : "☾"}</button>
        <${UserButtons} user=${user.user} logOut=${logOut} />
      </span>
    </header>
    <${Banners} banners=${bannersOf(found?.firm, problem)} />
    ${!found ? html`<p class="starting">Reading the firm's accounts …</p>` : html`
      <main class="status firm">
        <${Totals} firm=${found.firm} />
        <${FirmLimits} firm=${found.firm} whole=${whole} open=${setDialog} />
        <${Statuses} found=${found} open=${setDialog} />
        <${Accounts} found=${found} find=${find} called=${called} onFind=${onFind} cursors=${cursors} setCursors=${setCursors} open=${setDialog} />
        <${Section} title="Changes by risk users">
          ${found.actions.length ? html`
            <${Table} caption="Changes, newest first" heads=${[zoned("Time"), "User", "Change", "Reason"]} rows=${found.actions}
              cells=${(/** @type {any} */ each) => [momentText(each.time), each.user, each.action, each.reason]} />
          ` : html`<p class="empty">No risk user has changed anything.</p>`}
        <//>
      </main>
    `}
    ${dialog?.kill && html`<${KillDialog} party=${dialog.kill} sessions=${dialog.sessions} isLift=${dialog.isLift} onClose=${onClose} />`}
    ${dialog?.limits && html`<${LimitsDialog} party=${dialog.party} limits=${dialog.limits} onClose=${onClose} />`}
  `;
}

/**
 * @param {any} firm
 * @param {string} problem
 */
function bannersOf(firm, problem) {
  const banners = (firm?.statuses ?? []).filter((/** @type {any} */ each) => !each.symbol).map((/** @type {any} */ each) => ({
    kind: "bad",
    title: `${each.scope === "firm" ? each.name : "Everybody"} is ${each.status}`,
    text: each.setBy === "firm" ? "A risk user has set this, and can lift it below." : "The exchange has set this, and only an operator can lift it.",
  }));
  return problem ? [{ kind: "bad", title: "These values may be old", text: problem }, ...banners] : banners;
}

/** @param {string | null} amount */
function result(amount) {
  const units = toUnits(amount);
  return html`<span class=${direction(units)}>${moneyText(units, true)}</span>`;
}

/** @param {{firm: any}} props */
function Totals({ firm }) {
  return html`
    <dl class="figures">
      <div><dt>Accounts</dt><dd>${countText(firm.accounts)}</dd></div>
      ${firm.isCounted ? html`
        <div><dt>Cash</dt><dd>${moneyText(toUnits(firm.cash))}</dd></div>
        <div><dt>Equity</dt><dd>${moneyText(toUnits(firm.equity))}</dd></div>
        <div><dt>Daily P&L</dt><dd>${result(firm.dayPnL)}</dd></div>
        <div class=${firm.calls ? "bad" : ""}><dt>Margin calls</dt><dd>${countText(firm.calls)}</dd></div>
        ${firm.totalsTime && html`<div><dt>${zoned("Added up")}</dt><dd>${momentText(firm.totalsTime)}</dd></div>`}
      ` : html`<div><dt>Balances</dt><dd>not tracked</dd></div>`}
    </dl>
  `;
}

/** @param {number | null | undefined} percent */
function usage(percent) {
  return percent == null ? "–" : html`
    <span class=${`filled ${percent >= 90 ? "down" : ""}`}><i style=${{ width: `${Math.min(percent, 100)}%` }}></i><span>${percent} %</span></span>
  `;
}

/** @param {{firm: any, whole: object, open: (dialog: object) => void}} props */
function FirmLimits({ firm, whole, open }) {
  return html`
    <section class="panel" aria-label="Limits of the firm">
      <header>
        <h2>Limits of the firm</h2><span class="space"></span>
        ${firm.isCounted && html`<button type="button" onClick=${() => open({ party: whole, limits: firm.limits })}>Set limits</button>`}
      </header>
      <div class="body scrolls" tabindex="0">
        ${firm.isCounted ? html`
          <${Table} caption="Limits of all accounts together" heads=${["Limit", "Used#", "In force#", "Use#", "~Set by"]} rows=${firm.limits}
            cells=${(/** @type {any} */ each) => [
              LIMITS[each.name].label, limitText(each.name, each.used), limitText(each.name, each.value), usage(each.usedPercent),
              [["exchange", each.exchange], ["clearing firm", each.clearingFirm], ["firm", each.firm]]
                .filter(([, value]) => value && value === each.value).map(([who]) => who).join(", "),
            ]} />
        ` : html`<p class="empty">This exchange does not track balances, so it has no limits.</p>`}
      </div>
    </section>
  `;
}

/** @param {{found: any, open: (dialog: object) => void}} props */
function Statuses({ found, open }) {
  const rows = [found.firm, ...found.list.accounts].flatMap((each) => each.statuses);
  return html`
    <${Section} title="Stopped">
      ${rows.length ? html`
        <${Table} caption="Statuses of the firm and of the listed accounts" heads=${["Who", "Status", "Set by", ""]} rows=${rows}
          keyOf=${(/** @type {any} */ each) => `${partyText(each)} ${each.setBy}`}
          cells=${(/** @type {any} */ each) => [
            partyText(each), html`<span class="down">${each.status}</span>`, each.setBy,
            each.setBy === "firm" && html`
              <div class="actions"><button type="button" onClick=${() => open({ kill: each, isLift: true })}>Lift<span class="hidden"> ${partyText(each)}</span></button></div>
            `,
          ]} />
      ` : html`<p class="empty">Neither the firm nor a listed account is stopped.</p>`}
    <//>
  `;
}

/**
 * @param {{found: any, find: string, called: boolean, onFind: (text: string, called: boolean) => void, cursors: string[],
 *   setCursors: (cursors: string[]) => void, open: (dialog: object) => void}} props
 */
function Accounts({ found: { firm, list }, find, called, onFind, cursors, setCursors, open }) {
  /** @param {any} each */
  const cells = (each) => {
    const party = { scope: "account", name: each.account };
    const [nearest] = each.limits.filter((/** @type {any} */ limit) => limit.usedPercent !== null)
      .sort((/** @type {any} */ a, /** @type {any} */ b) => b.usedPercent - a.usedPercent);
    const orders = each.sessions.reduce((/** @type {number} */ sum, /** @type {any} */ session) => sum + session.openOrders, 0);
    const hidden = html`<span class="hidden"> ${each.account}</span>`;
    return [
      html`<strong>${each.account}</strong>`, each.type ?? "–",
      html`<span class=${each.status === "active" ? "" : "down"}>${each.status}</span>`,
      moneyText(toUnits(each.cash)), moneyText(toUnits(each.equity)), result(each.dayPnL),
      each.call ? html`<span class="down">${each.call.reason === "shares" ? "shares" : dueText(toUnits(each.call.amount))}</span>` : "–",
      countText(orders), nearest ? LIMITS[nearest.name].label : "–", usage(nearest?.usedPercent),
      html`<div class="actions">
        ${firm.isCounted && html`<button type="button" onClick=${() => open({ party, limits: each.limits })}>Limits${hidden}</button>`}
        <button type="button" class="danger" onClick=${() => open({ kill: party, sessions: each.sessions })}>Stop${hidden}</button>
      </div>`,
    ];
  };
  return html`
    <section class="panel accounts" aria-label="Accounts">
      <header>
        <h2>Accounts</h2>
        <input type="search" placeholder="Account" aria-label="Find accounts" maxlength="64" spellcheck=${false}
          value=${find} onInput=${(/** @type {any} */ event) => onFind(event.target.value.trim(), called)} />
        <button type="button" class="quiet" aria-pressed=${called} onClick=${() => onFind(find, !called)}>Margin calls</button>
        <span class="space"></span>
        ${(list.cursor || cursors.length > 1) && html`
          <span class="muted">${countText(list.accounts.length)} of ${countText(list.total)}</span>
          <button type="button" disabled=${cursors.length === 1} onClick=${() => setCursors(cursors.slice(0, -1))}>Previous</button>
          <button type="button" disabled=${!list.cursor || cursors.includes(list.cursor)} onClick=${() => setCursors([...cursors, list.cursor])}>Next</button>
        `}
      </header>
      <div class="body scrolls" tabindex="0">
        ${list.accounts.length ? html`
          <${Table} caption="Accounts of the firm" rows=${list.accounts} cells=${cells} keyOf=${(/** @type {any} */ each) => each.account}
            heads=${["Account", "~Type", "Status", "~Cash#", "~Equity#", "Daily P&L#", "~Call#", "~Open orders#", "~Nearest limit", "~Use#", ""]} />
        ` : html`<p class="empty">${find || called ? "No account of the firm matches." : "The firm has no account."}</p>`}
      </div>
    </section>
  `;
}
