/** Start of the operations page: the login, or the frame around the view that the address names. */

import { html, render, useEffect, useErrorBoundary, useRef } from "../../web/page/vendor/preact-htm.js";
import { LoginForm, PendingLogin, UserButtons } from "../../web/page/login.js";
import { Banners, Notices } from "../../web/page/notices.js";
import { countText } from "../../web/page/numbers.js";
import { useStore } from "../../web/page/store.js";
import { otherTheme } from "../../web/page/theme.js";
import { namedTime } from "../../web/page/times.js";
import { ActionDialog, KILL, ask } from "./actions.js";
import { addressOf } from "./address.js";
import { ClearingView } from "./clearing.js";
import { ComplianceView, OpenAlerts } from "./compliance.js";
import { Audit, Instruments } from "./lists.js";
import { Accounts, Sessions } from "./members.js";
import { Nodes } from "./nodes.js";
import { Overview } from "./overview.js";
import { Sign, inPartition } from "./parts.js";
import { OrdersView, TradesView, orderAddress } from "./records.js";
import { Signups } from "./signups.js";
import { LEVELS, VIEWS, levelOf, logIn, logOut, resume, start, store } from "./state.js";

/** By the keys of VIEWS. */
const COMPONENTS = new Map(Object.entries({
  "": Overview, instruments: Instruments, accounts: Accounts, signups: Signups, sessions: Sessions,
  orders: OrdersView, trades: TradesView, clearing: ClearingView, compliance: ComplianceView, audit: Audit, nodes: Nodes,
}));

function Page() {
  const user = useStore(store, (state) => state.user);
  const reason = useStore(store, (state) => state.loginReason);
  if (user === undefined) return html`<p class="starting">Waiting for the exchange …</p>`;
  return html`
    ${user === null
      ? html`<${LoginForm} title="Operations" reason=${reason} logIn=${logIn} resume=${resume} />`
      : user.pending ? html`<${PendingLogin} title="Operations" user=${user} resume=${resume} logOut=${logOut} />`
      : html`<${Console} user=${user} /><${ActionDialog} />`}
    <${Notices} />
  `;
}

/** @param {{user: import("./state.js").Person}} props */
function Console({ user }) {
  const overview = useStore(store, (state) => state.overview);
  const problem = useStore(store, (state) => state.problem);
  const place = useStore(store, (state) => state.place);
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => {
    main.current?.scrollTo(0, 0);
    if (document.activeElement === document.body) main.current?.focus(); // the link has gone with its view
  }, [place.view, place.name]);

  const View = COMPONENTS.get(place.view);
  const props = { overview, problem, place, mayAct: user.role === "operator", seesAlerts: user.role === "compliance" };
  return html`
    <${Header} user=${user} overview=${overview} problem=${problem} />
    <${Banners} banners=${bannersOf(overview, problem)} />
    <div class="console">
      <${Navigation} ...${props} />
      <main class=${`operations ${problem ? "old" : ""}`} ref=${main} tabindex="-1">
        ${!View ? html`<p class="empty whole">This page has no view “${place.view}”. <a href="#/">Show the overview</a></p>`
          : overview ? html`<${Guarded} key=${place.view}><${View} ...${props} /><//>`
          : html`<p class="empty whole">${!problem && "Reading the state of the exchange …"}</p>`}
      </main>
    </div>
  `;
}

/**
 * A view that fails must not freeze the overall state in the header. An upgrade of the process behind
 * an open page can cause that.
 * @param {{children?: any}} props
 */
function Guarded({ children }) {
  const [error] = useErrorBoundary((cause) => reportError(cause));
  return error ? html`<p class="trouble" role="alert">This view has failed. Load the page again.</p>` : children;
}

/**
 * What keeps members from trading, or the page from showing it.
 * @param {any} overview
 * @param {string} problem
 */
function bannersOf(overview, problem) {
  if (problem) {
    const old = overview ? ` The values are of ${namedTime(overview.timestamp)}.` : "";
    return [{ kind: "bad", title: "This page is out of service", text: `${problem[0].toUpperCase()}${problem.slice(1)}${old} The exchange may still be trading.` }];
  }
  const urgent = overview?.state.reasons.filter((/** @type {any} */ each) => each.isUrgent) ?? [];
  return urgent.map((/** @type {any} */ { level, title, text }) => ({ kind: level === "down" ? "bad" : "plain", title, text }));
}

/** @param {{user: import("./state.js").Person, overview: any, problem: string}} props */
function Header({ user, overview, problem }) {
  const theme = useStore(store, (state) => state.theme);
  const name = theme === "dark" ? "Light colours" : "Dark colours";
  const level = levelOf({ overview, problem });
  return html`
    <header class="top">
      <h1 class="brand"><img src="../../web/page/icon.svg" alt="" width="18" height="18" /> Operations</h1>
      <a class=${`level ${level}`} href="#/"><${Sign} level=${level} /><span role="status">${LEVELS[level].name}</span></a>
      <time class="wide muted">${overview && `${namedTime(overview.timestamp)}`}</time>
      <span class="space"></span>
      ${user.role === "operator"
        ? html`<button type="button" class="danger" onClick=${() => ask(KILL)}>Kill switch</button>`
        : html`<span class="state">${user.role}</span>`}
      <span class="tools">
        <button type="button" class="quiet" onClick=${() => store.set({ theme: otherTheme() })} aria-label=${name} title=${name}>${theme === "dark" ? "☀" : "☾"}</button>
        <${UserButtons} user=${user.user} logOut=${logOut} />
      </span>
    </header>
  `;
}

/** @param {import("./parts.js").ViewProps} props */
function Navigation({ overview, problem, place, seesAlerts }) {
  /** @param {any} event */
  const findOrder = (event) => {
    event.preventDefault();
    const text = event.target.order.value.trim();
    if (text) location.hash = orderAddress(text);
  };
  const waiting = overview?.changes?.waiting.length;
  const views = Object.entries(VIEWS).filter(([view]) => seesAlerts || view !== "compliance");
  /** A phone has this menu instead of the list. @param {any} event */
  const choose = (event) => { location.hash = addressOf(event.target.value); };
  return html`
    <nav aria-label="Views">
      <select aria-label="View" value=${place.view} onChange=${choose}>
        ${views.map(([view, name]) => html`<option value=${view}>${name}${!view && waiting > 0 ? ` (${countText(waiting)} to approve)` : ""}</option>`)}
      </select>
      <form role="search" aria-label="Order" onSubmit=${findOrder}>
        <input type="search" name="order" aria-label="Find an order by its number or client order ID" placeholder="Find an order" title="The number of an order, or its client order ID" maxlength="256" autocomplete="off" spellcheck=${false} />
      </form>
      <ul>
        ${views.map(([view, name]) => html`
          <li><a href=${addressOf(view)} aria-current=${view === place.view ? "page" : undefined}>
            ${name}${!view && waiting > 0 && html`<b title="Changes that wait for approval">${countText(waiting)}<span class="hidden"> waiting</span></b>`}
            ${view === "compliance" && html`<${OpenAlerts} />`}
          </a></li>
        `)}
      </ul>
      <ul class="of-nodes">
        ${overview?.nodes.map((/** @type {any} */ node) => html`
          <li><a href=${addressOf("nodes", inPartition(node, node.node))}>
            <${Sign} level=${problem ? "unknown" : !node.role ? "down" : node.isReady && !node.warnings.length ? "ok" : "degraded"} />
            Node ${inPartition(node, node.node)}<small>${problem ? "" : node.role ?? "no answer"}</small>
          </a></li>
        `)}
      </ul>
    </nav>
  `;
}

const place = /** @type {HTMLElement} */ (document.getElementById("page"));
place.textContent = "";
render(html`<${Page} />`, place);
void start();
