/** The dialogs of the view of notifications. Each calls `onDone` when it closes. */

import { html, useState } from "./vendor/preact-htm.js";
import { ownDestination, pushProblem, startPush, stopPush } from "./device.js";
import { Dialog } from "./dialog.js";
import { notify } from "./notices.js";
import { priceText } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { shownTime } from "./times.js";
import { typedPrice } from "./typed-numbers.js";

export const ROOT = "/v1/notifications";
/** @type {Record<string, string>} */
export const TOPICS = { FILLS: "Fills", MARGIN_CALLS: "Margin calls", PRICE_ALERTS: "Price alerts" };
/** @type {Record<string, string>} */
const CHANNELS = { PUSH: "Notification on this device", MAIL: "Mail", WEBHOOK: "Webhook" };

/**
 * @typedef {{destinationId: string, channel: string, address: string, topics: string[], secret?: string,
 *   status: "UNCONFIRMED" | "ACTIVE" | "PAUSED", waiting: number, failed: number, lastSent: string | null,
 *   lastError: string | null, created: string}} Destination
 * @typedef {{alertId: string, symbol: string, direction: string, price: string, note: string,
 *   status: "ACTIVE" | "TRIGGERED" | "ENDED", ended: string | null, tradePrice: string | null}} PriceAlert
 * @typedef {{channels: string[], webhookHosts: string[], pushKey: string, destinations: Destination[], alerts: PriceAlert[]}} Overview
 * @typedef {{overview: Overview, destination: Destination, onDone: (next?: Destination) => void}} Props
 */

/** @param {{destinationId: string}} destination */
export function pathOf({ destinationId }) {
  return `${ROOT}/destinations/${destinationId}`;
}

/** An endpoint means nothing to people. @param {Destination} destination */
export function nameOf({ channel, address, destinationId, created }) {
  if (channel !== "PUSH") return address;
  return destinationId === ownDestination() ? "This device" : `Device added ${shownTime(created).slice(0, 16)}`;
}

/** Runs one request at a time, and keeps its failure for the dialog. */
function useAttempt() {
  const [state, setState] = useState({ isDisabled: false, problem: "" });
  /** @param {() => Promise<unknown>} work */
  const attempt = async (work) => {
    setState({ isDisabled: true, problem: "" });
    const problem = await work().then(() => "", messageOf);
    setState({ isDisabled: false, problem: problem.charAt(0).toUpperCase() + problem.slice(1) });
  };
  return { state, attempt };
}

/** Adds a destination, or changes the given one. @param {Omit<Props, "destination"> & {destination?: Destination}} props */
export function DestinationDialog({ overview, destination, onDone }) {
  const { state, attempt } = useAttempt();
  const channels = Object.keys(CHANNELS).filter((each) => overview.channels.includes(each));
  const [channel, setChannel] = useState(destination?.channel ?? channels[0]);
  /** @param {FormData} form */
  const submit = (form) => attempt(async () => {
    const topics = form.getAll("topics");
    if (!topics.length) throw new Error("Choose at least one kind of notification");
    if (!destination && channel === "PUSH") return onDone(await startPush(store.state.user?.user ?? "", overview.pushKey, topics));
    if (!destination) {
      onDone(await requestOnce("POST", `${ROOT}/destinations`, { channel, address: String(form.get("address")).trim(), topics }));
      return;
    }
    await requestOnce("PATCH", pathOf(destination), { topics });
    onDone(form.get("renews") ? await requestOnce("POST", `${pathOf(destination)}/secret`) : undefined);
  });
  return html`
    <${Dialog} title=${destination ? "Change destination" : "Add destination"} button=${destination ? "Change" : "Add"}
      ...${state} onSubmit=${submit} onClose=${() => onDone()}>
      ${destination ? html`<p class="long-word">${nameOf(destination)}</p>` : html`
        <label>Send by
          <select value=${channel} onChange=${(/** @type {any} */ event) => setChannel(event.target.value)}>
            ${channels.map((each) => html`<option value=${each}>${CHANNELS[each]}</option>`)}
          </select>
        </label>
        ${channel === "PUSH" ? html`<p class="muted">${pushProblem() || "They appear even while this page is closed, until you log out here."}</p>` : html`
          <label>${channel === "MAIL" ? "Mail address" : "URL"}
            <input name="address" required type=${channel === "MAIL" ? "email" : "url"} autocomplete=${channel === "MAIL" ? "email" : "off"} />
            <small class="long-word">${channel === "MAIL" ? "It gets a code first." : `Allowed hosts: ${overview.webhookHosts.join(", ")}`}</small>
          </label>
        `}
      `}
      <fieldset>
        <legend>Notify of</legend>
        ${Object.entries(TOPICS).map(([name, text]) => html`
          <label class="choice"><input type="checkbox" name="topics" value=${name} defaultChecked=${destination?.topics.includes(name) ?? true} />${text}</label>
        `)}
      </fieldset>
      ${destination?.channel === "WEBHOOK" && html`
        <label class="choice"><input type="checkbox" name="renews" />Make a new secret; the old one also signs for 24 hours</label>
      `}
    <//>
  `;
}

/** @param {Props} props */
export function SecretDialog({ destination, onDone }) {
  return html`
    <${Dialog} title="The webhook's secret" button="Done" onSubmit=${() => onDone()} onClose=${() => onDone()}>
      <p>Your receiver verifies each request with this secret. Copy it now: it is not shown again.</p>
      <label>Secret <input readonly value=${destination.secret} onFocus=${(/** @type {any} */ event) => event.target.select()} /></label>
    <//>
  `;
}

/** @param {Props} props */
export function CodeDialog({ destination, onDone }) {
  const { state, attempt } = useAttempt();
  /** @param {FormData} form */
  const submit = (form) => attempt(async () => onDone(await requestOnce("POST", `${pathOf(destination)}/confirm`, { code: form.get("code") })));
  const again = () => attempt(async () => {
    await requestOnce("POST", `${pathOf(destination)}/code`);
    notify("good", `A new code is on its way to ${destination.address}.`);
  });
  return html`
    <${Dialog} title="Confirm the address" button="Confirm" ...${state} onSubmit=${submit} onClose=${() => onDone()}>
      <p class="long-word">Enter the code that was sent to ${destination.address}.</p>
      <label>Code <input name="code" required inputmode="numeric" autocomplete="one-time-code" maxlength="32" /></label>
      <p><button type="button" disabled=${state.isDisabled} onClick=${again}>Send a new code</button></p>
    <//>
  `;
}

/** @param {Props} props */
export function DeleteDialog({ destination, onDone }) {
  const { state, attempt } = useAttempt();
  const submit = () => attempt(async () => {
    await requestOnce("DELETE", pathOf(destination));
    if (destination.destinationId === ownDestination()) await stopPush();
    onDone();
  });
  return html`
    <${Dialog} title="Delete destination" button="Delete" isDanger ...${state} onSubmit=${submit} onClose=${() => onDone()}>
      <p class="long-word">${nameOf(destination)} will be removed, together with its pending and undelivered notifications.</p>
    <//>
  `;
}

/** @param {Props} props */
export function AlertDialog({ onDone }) {
  const { state, attempt } = useAttempt();
  /** @param {FormData} form */
  const submit = (form) => attempt(async () => {
    const { value, problem } = typedPrice(String(form.get("price")));
    if (value === null) throw new Error(`The price ${problem}`);
    const typed = String(form.get("symbol")).trim();
    const symbol = store.state.instruments.has(typed) ? typed : typed.toUpperCase();
    await requestOnce("POST", `${ROOT}/alerts`, { symbol, direction: form.get("direction"), price: priceText(value), note: form.get("note") });
    onDone();
  });
  return html`
    <${Dialog} title="Add price alert" button="Add" ...${state} onSubmit=${submit} onClose=${() => onDone()}>
      <label>Symbol <input name="symbol" required autocomplete="off" autocapitalize="characters" defaultValue=${store.state.symbol} /></label>
      <div class="pair">
        <label>When it trades
          <select name="direction"><option value="ABOVE">at or above</option><option value="BELOW">at or below</option></select>
        </label>
        <label>Price <input name="price" required inputmode="decimal" autocomplete="off" /></label>
      </div>
      <label>Note (optional) <input name="note" maxlength="200" autocomplete="off" /></label>
    <//>
  `;
}
