/** Keys that work everywhere on the page, except while the user types. */

import { html, useEffect, useRef } from "./vendor/preact-htm.js";
import { recentre } from "./ladder.js";
import { selectNext, toggleFavourite } from "./market.js";
import { openMarkets } from "./markets.js";
import { goBack, openTicket, stepPrice, stepQuantity, submitTicket } from "./order-form.js";
import { cancelAll } from "./orders.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { focusTicket } from "./ticket.js";

const KEYS = [
  ["B", "Open the ticket to buy"], ["S", "Open the ticket to sell"],
  ["↑ ↓", "Change the price by a step; ten steps with Shift"], ["← →", "Change the quantity"],
  ["Enter", "Review the order, then send it"], ["Esc", "Go back, close this list"],
  ["Shift X", "Cancel all orders, after a confirmation"], ["J K", "Next or previous instrument"], ["/", "Find an instrument"],
  ["F", "Add the instrument to the favourites, or remove it"], ["C", "Recentre the ladder"], ["?", "Show the keys"],
];

/** By the id of its input. @type {Record<string, "stopPrice" | "trailAmount" | undefined>} */
const STEPPED_FIELDS = { "ticket-stop": "stopPrice", "ticket-trail": "trailAmount" };

/** @param {"BUY" | "SELL"} side */
function open(side) {
  openTicket(side);
  focusTicket("quantity");
}

/**
 * What a key does where it is pressed; undefined: the browser handles it.
 * @param {KeyboardEvent} event
 * @returns {(() => void) | undefined}
 */
function actionOf(event) {
  const target = /** @type {HTMLInputElement} */ (event.target);
  const steps = event.shiftKey ? 10 : 1;
  const field = STEPPED_FIELDS[target.id];
  /** @type {Record<string, () => void>} */
  const price = { ArrowUp: () => stepPrice(steps, field), ArrowDown: () => stepPrice(-steps, field) };
  /** @type {Record<string, () => void>} */
  const quantity = { ArrowRight: () => stepQuantity(steps), ArrowLeft: () => stepQuantity(-steps) };

  if (target.matches(".stepped input")) {
    // The quantity is selected after B and S. Once the user types, left and right move the cursor.
    const isSelected = target.id === "ticket-quantity" && target.selectionStart === 0 && target.selectionEnd === target.value.length;
    const step = isSelected ? quantity[event.key] : undefined;
    return step ? () => { step(); focusTicket("quantity"); } : price[event.key];
  }
  if (target.matches("input, textarea, select")) return undefined;
  if (event.key === "Enter") {
    return event.repeat || target.matches("button, a, summary") ? undefined : () => { store.set({ tab: "trade" }); submitTicket(); };
  }
  return {
    b: () => open("BUY"),
    s: () => open("SELL"),
    X: cancelAll,
    j: () => selectNext(1),
    k: () => selectNext(-1),
    f: () => toggleFavourite(store.state.symbol),
    c: recentre,
    "/": openMarkets,
    "?": () => store.set({ showsKeys: true }),
    ...(!target.matches(".scrolls") && { ...price, ...quantity }), // a list scrolls with them
  }[event.key];
}

/** @param {KeyboardEvent} event */
export function onKey(event) {
  const { view, question, showsKeys, tab } = store.state;
  const target = /** @type {HTMLElement} */ (event.target);
  if (view !== "trading" || question || showsKeys || target.closest("dialog")) return;
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.key === "Escape") {
    if (target.id !== "find-symbol") goBack();
    if (tab === "markets") store.set({ tab: "chart" });
    if (target.matches("input, select")) target.blur();
    return;
  }
  const action = actionOf(event);
  if (!action) return;
  event.preventDefault();
  action();
}

export function KeyList() {
  const isShown = useStore(store, (state) => state.showsKeys);
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useEffect(() => {
    if (isShown) dialog.current?.showModal();
    else dialog.current?.close();
  }, [isShown]);
  return html`
    <dialog ref=${dialog} class="keys" aria-labelledby="keys-title" onClose=${() => store.set({ showsKeys: false })}>
      <h2 id="keys-title">Keys</h2>
      <dl>${KEYS.map(([keys, text]) => html`
        <div><dt>${keys.split(" ").map((key) => html`<kbd>${key}</kbd> `)}</dt><dd>${text}</dd></div>
      `)}</dl>
      <p class="muted">Letters are off while you type in a field.</p>
      <form method="dialog"><button class="primary">Close</button></form>
    </dialog>
  `;
}
