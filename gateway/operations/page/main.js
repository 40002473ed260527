/** Start of the operations page: the login, or the state of the exchange. */

import { html, render } from "../../web/page/vendor/preact-htm.js";
import { LoginForm } from "../../web/page/login.js";
import { timeText } from "../../web/page/numbers.js";
import { useStore } from "../../web/page/store.js";
import { ActionDialog, KILL, ask } from "./actions.js";
import { Overview } from "./overview.js";
import { dismiss, logIn, logOut, start, store, switchTheme } from "./state.js";

function Page() {
  const user = useStore(store, (state) => state.user);
  if (user === undefined) return html`<p class="starting">Connecting …</p>`;
  return html`
    ${user === null
      ? html`<${LoginForm} title="Operations" logIn=${logIn} />`
      : html`<${Header} /><${Overview} /><${ActionDialog} />`}
    <${Notices} />
  `;
}

function Header() {
  const user = useStore(store, (state) => state.user);
  const theme = useStore(store, (state) => state.theme);
  const overview = useStore(store, (state) => state.overview);
  const problem = useStore(store, (state) => state.problem);
  const name = theme === "dark" ? "Light colours" : "Dark colours";
  return html`
    <header class="top">
      <h1 class="brand named"><img src="../../web/page/icon.svg" alt="" width="18" height="18" /> Operations</h1>
      <span class=${`connection ${problem ? "lost" : "live"}`}>
        <span class="dot" aria-hidden="true"></span><span role="status">${problem ? "Old values" : "Live"}</span>
        <time class="wide">${overview && `${timeText(overview.timestamp)} UTC`}</time>
      </span>
      <span class="space"></span>
      ${user?.role === "operator"
        ? html`<button type="button" class="danger" onClick=${() => ask(KILL)}>Kill switch</button>`
        : html`<span class="state">viewer</span>`}
      <button type="button" class="quiet" onClick=${switchTheme} aria-label=${name} title=${name}>${theme === "dark" ? "☀" : "☾"}</button>
      <button type="button" class="quiet user" onClick=${logOut} title="Log out"><span class="wide">${user?.user} · </span>log out</button>
    </header>
  `;
}

/** The results of the operator's own actions. */
function Notices() {
  const notices = useStore(store, (state) => state.notices);
  return html`
    <div class="notices" role="status" aria-live="polite">
      ${notices.map((notice) => html`
        <p key=${notice.id} class=${`notice ${notice.kind}`}>
          <span aria-hidden="true">${{ good: "✓", bad: "!", plain: "·" }[notice.kind]}</span>
          ${notice.text}
          <button type="button" aria-label="Dismiss" onClick=${() => dismiss(notice.id)}>×</button>
        </p>
      `)}
    </div>
  `;
}

const place = /** @type {HTMLElement} */ (document.getElementById("page"));
place.textContent = "";
render(html`<${Page} />`, place);
void start();
