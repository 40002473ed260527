/** The order ticket. The first Enter reviews, the second one sends. */

import { html, useLayoutEffect, useRef } from "./vendor/preact-htm.js";
import { ignoreHeldEnter } from "./dialog.js";
import { countText, priceText } from "./numbers.js";
import { chooseType, editTicket, sizeAsPart, sizeBy, stepPrice, stepQuantity, submitTicket } from "./order-form.js";
import { capacityOf, priceField, quantityOf } from "./order-size.js";
import { SELF_TRADES, TIMES, TYPES, fieldsOf, pegsOf, timesOfType } from "./order-terms.js";
import { EMPTY_TICKET, mayTrade, store } from "./state.js";
import { useStore } from "./store.js";
import { Changed, Effect } from "./ticket-effect.js";
import { today, zoneText } from "./times.js";
import { typedCount, typedPrice } from "./typed-numbers.js";

const DOUBLE_TAP_MS = 400;
const PARTS = [25, 50, 75, 100];
const CHANGEABLE_TIMES = ["DAY", "GTC"];

/** The summary of the closed conditions names those that are set. @type {[keyof Fields & keyof ReturnType<typeof fieldsOf>, string][]} */
const CONDITIONS = [
  ["postOnly", "post only"], ["hidden", "hidden"], ["allOrNone", "all or none"], ["displayQuantity", "iceberg"],
  ["routable", "routable"], ["minQuantity", "minimum"], ["selfTradeAction", "no self-trade"],
];

/** @typedef {import("./state.js").Ticket} Fields */

/**
 * Put the focus on a part of the ticket, once it shows the present state.
 * @param {"quantity" | "send"} part
 */
export function focusTicket(part) {
  store.flush(() => {
    const element = document.getElementById(`ticket-${part}`);
    element?.focus();
    if (element instanceof HTMLInputElement) element.select();
  });
}

export function Ticket() {
  const symbol = useStore(store, (state) => state.symbol);
  const ticket = useStore(store, (state) => state.ticket);
  const quote = useStore(store, (state) => state.quotes[state.symbol]);
  const send = useRef(/** @type {HTMLButtonElement | null} */ (null));
  const { changes, review } = ticket;
  const isBuy = ticket.side === "BUY";
  const fields = fieldsOf(ticket);
  const price = priceField(store.state);

  useLayoutEffect(() => {
    if (review) send.current?.focus();
  }, [review]);

  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    submitTicket();
  };
  /** A double click is one step. Phones report a double tap as two clicks. @param {MouseEvent} event */
  const onClick = (event) => {
    const sinceReviewMs = performance.now() - (store.state.ticket.review?.atMs ?? -Infinity);
    if (event.detail > 1 || (event.detail === 1 && sinceReviewMs < DOUBLE_TAP_MS)) event.preventDefault();
  };
  /** A clicked button does not take the focus, so Enter still reviews. @param {any} event */
  const onMouseDown = (event) => {
    if (event.target.closest("button[type=button]")) event.preventDefault();
  };
  /** @param {number | null} typed @param {number | null | undefined} before @param {(value: any) => string} textOf */
  const was = (typed, before, textOf) => (changes && typed !== before ? `was ${textOf(before)}` : "");
  const times = !changes ? timesOfType(ticket.type) : CHANGEABLE_TIMES.includes(changes.timeInForce) ? CHANGEABLE_TIMES : [changes.timeInForce];

  const label = ticket.isSending ? "Sending …"
    : review ? `${changes ? "Change" : "Send"}: ${review.text}`
    : `Review ${changes ? "change" : isBuy ? "buy order" : "sell order"}`;
  return html`
    <section class=${`panel ticket ${changes ? "changes" : ""}`} aria-labelledby="ticket-title">
      <header>
        <h2 id="ticket-title">${changes ? `Change order ${changes.orderId}` : "Order"} <span class="muted">${symbol}</span></h2>
        ${changes && html`<button type="button" class="quiet" onClick=${() => editTicket(EMPTY_TICKET)}>New order</button>`}
      </header>
      <form class=${`body scrolls ${isBuy ? "buy" : "sell"}`} onSubmit=${submit} onKeyDown=${ignoreHeldEnter} onMouseDown=${onMouseDown} novalidate>
        <fieldset disabled=${ticket.isSending}>
          <div class="sides" role="group" aria-label="Side">
            ${[["BUY", "Buy", quote?.ask], ["SELL", "Sell", quote?.bid]].map(([side, text, best]) => html`
              <button type="button" class=${String(side).toLowerCase()} aria-pressed=${ticket.side === side} disabled=${changes !== null}
                onClick=${() => editTicket({ side: /** @type {"BUY" | "SELL"} */ (side) })}>
                <span>${text}</span><small>${priceText(/** @type {number | null} */ (best))}</small>
              </button>
            `)}
          </div>
          <div class="pair">
            <label>Type
              <select value=${ticket.type} onChange=${(/** @type {any} */ event) => chooseType(event.target.value)} disabled=${changes !== null}>
                ${options(changes ? [ticket.type] : Object.keys(TYPES), TYPES)}
              </select>
            </label>
            <label>Valid
              <select value=${ticket.timeInForce} onChange=${sets("timeInForce")} disabled=${times.length === 1}>${options(times, TIMES)}</select>
            </label>
          </div>
          ${fields.expiry && html`
            <label key="expiry">Expires, ${zoneText()}
              <input type="datetime-local" min=${`${today()}T00:00`} max="2199-12-31T23:59" value=${ticket.expiry} onChange=${sets("expiry")} />
            </label>
          `}
          <${Size} key="size" ticket=${ticket} note=${was(typedCount(ticket.quantity).value, changes?.quantity, countText)} />
          ${fields.price && html`
            <${Stepped} id="ticket-price" label="Price" value=${price} onInput=${sets("price")}
              note=${ticket.price === null ? `follows the ${isBuy ? "bid" : "ask"}` : was(typedPrice(price).value, changes?.price, priceText)}
              onFocus=${() => store.state.ticket.price === null && editTicket({ price })}
              onStep=${(/** @type {number} */ steps) => stepPrice(steps, "price")}>
              ${[["Bid", quote?.bid], ["Last", quote?.last], ["Ask", quote?.ask]].map(([name, best]) => html`
                <button type="button" class="quiet" disabled=${best == null}
                  onClick=${() => editTicket({ price: priceText(/** @type {number} */ (best)) })}>${name}</button>
              `)}
            <//>
          `}
          ${fields.stopPrice && html`
            <${Stepped} id="ticket-stop" label="Stop price" value=${ticket.stopPrice} onInput=${sets("stopPrice")}
              note=${was(typedPrice(ticket.stopPrice).value, changes?.stopPrice, priceText)}
              onStep=${(/** @type {number} */ steps) => stepPrice(steps, "stopPrice")} />
          `}
          ${fields.trailAmount && html`
            <${Stepped} id="ticket-trail" label=${ticket.byPercent ? "Distance in %" : "Distance"} value=${ticket.trailAmount} onInput=${sets("trailAmount")}
              note=${changes ? was(typedPrice(ticket.trailAmount).value, changes.trailAmount, priceText) : isBuy ? "above the lowest trade" : "below the highest trade"}
              onStep=${(/** @type {number} */ steps) => stepPrice(steps, "trailAmount")}>
              ${!changes && html`<button type="button" class="quiet" onClick=${() => editTicket({ byPercent: !ticket.byPercent, trailAmount: "" })}>
                ${ticket.byPercent ? "As price" : "In %"}</button>`}
            <//>
          `}
          ${fields.peg && html`
            <div key="peg" class="pair peg">
              <label>Follows
                <select value=${ticket.peg} onChange=${sets("peg")}>${options(Object.keys(pegsOf(ticket.side)), pegsOf(ticket.side))}</select>
              </label>
              ${plainField(ticket, "pegOffset", "Offset", "0.00", "text")}
              ${plainField(ticket, "pegLimit", "Limit", "none", "decimal")}
            </div>
          `}
          ${fields.isShort && check(ticket, "isShort", "Short sale")}
          ${fields.reduceOnly && check(ticket, "reduceOnly", "Only reduce the position")}
          ${fields.stopLoss && html`<${Exits} key="exits" ticket=${ticket} />`}
          ${!changes && html`<${Conditions} key="conditions" ticket=${ticket} />`}
        </fieldset>
        <div class="finish">
          ${changes ? html`<${Changed} orderId=${changes.orderId} />` : html`<${Effect} />`}
          <p class="problem" role="alert">${ticket.problem}</p>
          <button type="submit" id="ticket-send" ref=${send} class=${`send ${review ? "reviewed" : ""}`} onClick=${onClick}
            disabled=${ticket.isSending || !mayTrade()}>
            ${mayTrade() ? label : "Your role cannot trade"}
          </button>
          <p class="hint">${review ? html`<kbd>Enter</kbd> sends, <kbd>Esc</kbd> goes back` : html`<kbd>Enter</kbd> reviews, then sends`}</p>
        </div>
      </form>
    </section>
  `;
}

/**
 * A number with buttons.
 * @param {{id: string, label: string, note: string, value: string, onInput: (event: Event) => void,
 *   onStep: (steps: number) => void, onFocus?: () => void, children?: any}} props
 */
function Stepped({ id, label, note, value, onInput, onStep, onFocus, children }) {
  return html`
    <div class="stepped">
      <div class="label"><label for=${id}>${label}</label><span class="note" id=${`${id}-note`}>${note}</span>${children}</div>
      <div class="steps-of">
        <button type="button" tabindex="-1" aria-label=${`Lower ${label.toLowerCase()}`} onClick=${() => onStep(-1)}>−</button>
        <input id=${id} inputmode="decimal" autocomplete="off" aria-describedby=${`${id}-note`} value=${value} onInput=${onInput}
          onFocus=${(/** @type {any} */ event) => { event.target.select(); onFocus?.(); }} />
        <button type="button" tabindex="-1" aria-label=${`Higher ${label.toLowerCase()}`} onClick=${() => onStep(1)}>+</button>
      </div>
    </div>
  `;
}

/** @param {keyof Fields} field */
function sets(field) {
  return (/** @type {any} */ event) => editTicket({ [field]: event.target.value });
}

/**
 * @param {Fields} ticket
 * @param {keyof Fields} field
 * @param {string} text
 */
function check(ticket, field, text) {
  return html`
    <label key=${field} class="check"><input type="checkbox" checked=${ticket[field]}
      onChange=${(/** @type {any} */ event) => editTicket({ [field]: event.target.checked })} /> ${text}</label>
  `;
}

/**
 * A field without buttons. `empty` says what it means without a text.
 * @param {Fields} ticket
 * @param {keyof Fields} field
 * @param {string} text
 * @param {string} empty
 * @param {string} [keyboard]
 */
function plainField(ticket, field, text, empty, keyboard = "numeric") {
  return html`
    <label key=${field}>${text}<input inputmode=${keyboard} autocomplete="off" placeholder=${empty} value=${ticket[field]} onInput=${sets(field)} /></label>
  `;
}

/**
 * @param {string[]} values
 * @param {Record<string, string>} names
 */
function options(values, names) {
  return values.map((value) => html`<option key=${value} value=${value}>${names[value] ?? value}</option>`);
}

/**
 * The size of the order in shares or in money. `note` marks the edit of an order that is changed.
 * @param {{ticket: Fields, note: string}} props
 */
function Size({ ticket, note }) {
  const { byAmount, changes } = ticket;
  const shares = useStore(store, quantityOf);
  const bound = useStore(store, (state) => capacityOf(state)?.of);
  const inShares = shares === null ? "" : `${countText(shares)} share${shares === 1 ? "" : "s"}`;
  /** @param {boolean} wanted */
  const choose = (wanted) => {
    sizeBy(wanted);
    focusTicket("quantity");
  };
  return html`
    <div>
      <${Stepped} id="ticket-quantity" label=${byAmount ? "Amount" : "Quantity"} value=${byAmount ? ticket.amount : ticket.quantity}
        onInput=${sets(byAmount ? "amount" : "quantity")} onStep=${stepQuantity} note=${byAmount ? inShares : note}>
        ${!changes && html`<button type="button" class="quiet" onClick=${() => choose(!byAmount)}>${byAmount ? "By shares" : "By amount"}</button>`}
      <//>
      ${bound && !changes && html`
        <div class="parts" role="group" aria-label=${`Part of the ${bound}`}>
          ${PARTS.map((percent) => html`
            <button type="button" title=${`${percent} % of the ${bound}`} onClick=${() => sizeAsPart(percent)}>${percent} %</button>
          `)}
          <small aria-hidden="true">of ${bound}</small>
        </div>
      `}
    </div>
  `;
}

/**
 * The orders that are linked to this one.
 * @param {{ticket: Fields}} props
 */
function Exits({ ticket }) {
  const fields = fieldsOf(ticket);
  const isPair = fields.isPair && ticket.isPair;
  const count = [fields.takeProfit && ticket.takeProfit.trim(), ticket.stopLoss.trim()].filter(Boolean).length;
  return html`
    <details class="exits">
      <summary>Exits <span class="own-text">${isPair ? "one cancels the other" : ["", "one after the fill", "bracket"][count]}</span></summary>
      <div class="pair">
        ${fields.takeProfit && plainField(ticket, "takeProfit", "Take profit", "none", "decimal")}
        ${plainField(ticket, "stopLoss", "Stop loss", "none", "decimal")}
        ${fields.stopLossLimit && plainField(ticket, "stopLossLimit", "Limit after the stop", "market", "decimal")}
      </div>
      ${fields.isPair && check(ticket, "isPair", "This order is the take profit (OCO)")}
    </details>
  `;
}

/** @param {{ticket: Fields}} props */
function Conditions({ ticket }) {
  const fields = fieldsOf(ticket);
  const set = CONDITIONS.filter(([field]) => fields[field] && ticket[field]).map(([, text]) => text);
  return html`
    <details>
      <summary>Conditions <span class="own-text">${set.join(", ")}</span></summary>
      ${fields.postOnly && check(ticket, "postOnly", "Only add to the book (post only)")}
      ${fields.hidden && check(ticket, "hidden", "Hidden")}
      ${fields.allOrNone && check(ticket, "allOrNone", "All or none")}
      ${fields.routable && check(ticket, "routable", "Take better prices at other venues (routable)")}
      <div class="pair">
        ${fields.displayQuantity && plainField(ticket, "displayQuantity", "Show only (iceberg)", "all")}
        ${fields.displayRange && plainField(ticket, "displayRange", "Vary it by up to", "0")}
        ${fields.minQuantity && plainField(ticket, "minQuantity", "Minimum quantity", "none")}
        <label key="self">Self-trades
          <select value=${ticket.selfTradeAction} onChange=${sets("selfTradeAction")}>${options(Object.keys(SELF_TRADES), SELF_TRADES)}</select>
        </label>
        ${fields.selfTradeGroup && plainField(ticket, "selfTradeGroup", "Group", "")}
      </div>
    </details>
  `;
}
