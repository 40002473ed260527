/** The user's devices, webhooks, mail addresses and price alerts, and what could not be sent. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { once } from "./dialog.js";
import { notify } from "./notices.js";
import { AlertDialog, CodeDialog, DeleteDialog, DestinationDialog, ROOT, SecretDialog, TOPICS, nameOf, pathOf } from "./notification-dialogs.js";
import { countedText, priceText, toUnits } from "./numbers.js";
import { isLoggedOut, messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { shownTime } from "./times.js";

const REFRESH_MS = 3_000;
const FAILURES_SHOWN = 50;
const STATUSES = { ACTIVE: "Active", UNCONFIRMED: "Not confirmed", PAUSED: "Paused", TRIGGERED: "Triggered", ENDED: "Ended" };

/**
 * @typedef {import("./notification-dialogs.js").Destination} Destination
 * @typedef {import("./notification-dialogs.js").Overview} Overview
 * @typedef {import("./notification-dialogs.js").PriceAlert} PriceAlert
 * @typedef {{notificationId: string, destinationId: string, address: string, failed: string, error: string,
 *   payload: {message: string}}} Failure
 * @typedef {(method: string, path: string, done: string, body?: unknown) => Promise<void>} Act
 */

/** The button of the header. An exchange that sends no notifications has none. */
export function NotificationsButton(/** @type {{isCurrent: boolean}} */ { isCurrent }) {
  const [isOffered, setIsOffered] = useState(false);
  useEffect(() => {
    requestOnce("GET", ROOT).then(
      (/** @type {Overview} */ found) => setIsOffered(found.channels.length > 0),
      () => setIsOffered(true), // the view says what is wrong
    );
  }, []);
  return isOffered && html`
    <button type="button" class="quiet bell" aria-label="Notifications" title="Notifications" aria-pressed=${isCurrent}
      onClick=${() => store.set({ view: isCurrent ? "trading" : "notifications" })}>
      <svg viewBox="0 0 16 16" width="14" height="14" aria-hidden="true"><path d="M2.5 12h11L12 9.5V6a4 4 0 0 0-8 0v3.5zM6.5 14.3h3" /></svg>
    </button>
  `;
}

export function Notifications() {
  const [found, setFound] = useState(/** @type {(Overview & {failures: Failure[]}) | null} */ (null));
  const [problem, setProblem] = useState("");
  const [changes, setChanges] = useState(0);
  const [dialog, setDialog] = useState(/** @type {{view: Function, destination?: Destination} | null} */ (null));
  useEffect(() => {
    let timer = 0;
    let isWanted = true;
    const load = async () => {
      try {
        /** @type {Overview | null} */
        const overview = document.hidden ? null : await requestOnce("GET", ROOT);
        const hasFailures = overview?.destinations.some((each) => each.failed);
        const { failures } = hasFailures ? await requestOnce("GET", `${ROOT}/failures?limit=${FAILURES_SHOWN}`) : { failures: [] };
        if (isWanted && overview) {
          setFound({ ...overview, failures });
          setProblem("");
        }
      } catch (error) {
        if (isWanted) setProblem(messageOf(error));
      }
      if (isWanted) timer = setTimeout(load, REFRESH_MS);
    };
    void load();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [changes]);

  /** Shows the next dialog, or none. @param {Function} [view] @param {Destination} [destination] */
  const show = (view, destination) => {
    setDialog(view ? { view, destination } : null);
    setChanges((count) => count + 1);
  };
  /** @type {Act} */
  const act = async (method, path, done, body) => {
    try {
      await requestOnce(method, path, body);
      notify("good", done);
    } catch (error) {
      if (!isLoggedOut(error)) notify("bad", messageOf(error));
    }
    setChanges((count) => count + 1);
  };
  /** @param {Destination} [added] */
  const next = (added) => show(added?.secret ? SecretDialog : added?.status === "UNCONFIRMED" ? CodeDialog : undefined, added);

  return html`
    <main class="notifications scrolls">
      <p class="problem" role="alert">${problem}</p>
      ${!found && !problem && html`<p class="empty">Loading …</p>`}
      ${found && html`
        <${Destinations} found=${found} show=${show} act=${act} />
        <${Alerts} found=${found} show=${show} act=${act} />
        <${Failures} found=${found} act=${act} />
        ${dialog && html`<${dialog.view} key=${dialog.view.name} overview=${found} destination=${dialog.destination} onDone=${next} />`}
      `}
    </main>
  `;
}

/** @param {{title: string, button?: unknown, children?: any}} props */
function Panel({ title, button, children }) {
  return html`
    <section class="panel" aria-label=${title}>
      <header><h2>${title}</h2><span class="space"></span>${button}</header>
      ${children}
    </section>
  `;
}

/** @param {string} text @param {() => unknown} act @param {string} [about] */
function button(text, act, about) {
  return html`<button key=${text} type="button" aria-label=${about && `${text}: ${about}`} onClick=${once(act)}>${text}</button>`;
}

/** @param {keyof typeof STATUSES} status */
function badge(status) {
  return html`<span class=${`state ${status === "ACTIVE" || status === "ENDED" ? "" : "auction"}`}>${STATUSES[status]}</span>`;
}

/** @param {{found: Overview, show: (view: Function, destination?: Destination) => void, act: Act}} props */
function Destinations({ found, show, act }) {
  /** @param {Destination} each */
  const row = (each) => {
    const { status, waiting, failed, lastSent, lastError } = each;
    const address = nameOf(each);
    const path = pathOf(each);
    const facts = [
      each.topics.map((topic) => TOPICS[topic]).join(", "),
      lastSent && `last sent ${shownTime(lastSent)}`,
      waiting > 0 && `${countedText(waiting, "notification")} waiting`,
    ];
    return html`
      <li key=${each.destinationId}>
        <div>
          <p><strong>${address}</strong> ${badge(status)}</p>
          <small>${facts.filter(Boolean).join(" · ")}</small>
          ${lastError && html`<p class="problem">Last attempt: ${lastError}.</p>`}
        </div>
        <div class="row-buttons">
          ${status === "UNCONFIRMED" && button("Enter code", () => show(CodeDialog, each), address)}
          ${status === "ACTIVE" && button("Test", () => act("POST", `${path}/test`, `A test is on its way to ${address}.`), address)}
          ${status === "ACTIVE" && failed > 0 && button("Resend all", () => act("POST", `${path}/resend`, "Queued again."), address)}
          ${status === "ACTIVE" && button("Pause", () => act("PATCH", path, `${address} is paused.`, { status: "PAUSED" }), address)}
          ${status === "PAUSED" && button("Resume", () => act("PATCH", path, `${address} is active.`, { status: "ACTIVE" }), address)}
          ${button("Change", () => show(DestinationDialog, each), address)}
          ${button("Delete", () => show(DeleteDialog, each), address)}
        </div>
      </li>
    `;
  };
  return html`
    <${Panel} title="Send notifications to" button=${button("Add destination", () => show(DestinationDialog))}>
      <ul>${found.destinations.map(row)}</ul>
      ${!found.destinations.length && html`<p class="empty">Add a destination to hear about fills, margin calls and price alerts while this page is closed.</p>`}
    <//>
  `;
}

/** @param {{found: Overview, show: (view: Function) => void, act: Act}} props */
function Alerts({ found, show, act }) {
  /** @param {PriceAlert} each */
  const row = (each) => {
    const text = `${each.symbol} at or ${each.direction.toLowerCase()} ${priceText(toUnits(each.price))}`;
    const end = each.ended && `${each.tradePrice ? `Traded at ${priceText(toUnits(each.tradePrice))}` : "No longer listed"}, ${shownTime(each.ended)}`;
    return html`
      <li key=${each.alertId} class="short">
        <div>
          <p><strong>${text}</strong> ${badge(each.status)}</p>
          <small><bdi>${each.note}</bdi>${each.note && end && " · "}${end}</small>
        </div>
        <div class="row-buttons">${button("Delete", () => act("DELETE", `${ROOT}/alerts/${each.alertId}`, "The alert is deleted."), text)}</div>
      </li>
    `;
  };
  const isHeard = found.destinations.some((each) => each.status === "ACTIVE" && each.topics.includes("PRICE_ALERTS"));
  return html`
    <${Panel} title="Price alerts" button=${button("Add alert", () => show(AlertDialog))}>
      ${!isHeard && found.alerts.some((each) => each.status === "ACTIVE") && html`<p class="banner">No active destination gets price alerts.</p>`}
      <ul>${found.alerts.map(row)}</ul>
      ${!found.alerts.length && html`<p class="empty">No price alerts.</p>`}
    <//>
  `;
}

/** @param {{found: Overview & {failures: Failure[]}, act: Act}} props */
function Failures({ found: { failures, destinations }, act }) {
  const total = destinations.reduce((sum, each) => sum + each.failed, 0);
  const names = new Map(destinations.map((each) => [each.destinationId, nameOf(each)]));
  /** @param {Failure} each */
  const row = (each) => html`
    <li key=${each.notificationId} class="short">
      <div>
        <p>${each.payload.message}</p>
        <small>${shownTime(each.failed)} · ${names.get(each.destinationId)} · ${each.error}</small>
      </div>
      <div class="row-buttons">
        ${button("Resend", () => act("POST", `${pathOf(each)}/resend?notificationId=${each.notificationId}`, "Queued again."), each.payload.message)}
      </div>
    </li>
  `;
  return failures.length > 0 && html`
    <${Panel} title="Not delivered">
      <ul>${failures.map(row)}</ul>
      ${total > failures.length && html`<p class="empty">The newest ${failures.length} of ${countedText(total, "notification")}.</p>`}
    <//>
  `;
}
