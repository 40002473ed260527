/** The order ticket. The first Enter reviews, the second one sends. */

import { html, useEffect, useRef } from "./vendor/preact-htm.js";
import { countText, moneyText, priceText, toUnits } from "./numbers.js";
import { useStore } from "./store.js";
import {
  editTicket, mayTrade, needsPrice, needsStop, resetTicket, stepPrice, stepQuantity, store, submitTicket,
  ticketText, tradesNow,
} from "./trading.js";

const TYPES = [["LIMIT", "Limit"], ["MARKET", "Market"], ["STOP", "Stop"], ["STOP_LIMIT", "Stop limit"]];
const TIMES = [
  ["DAY", "Day"], ["GTC", "Until cancelled"], ["IOC", "Immediate or cancel"], ["FOK", "Fill or kill"],
  ["AT_THE_OPEN", "Opening auction"], ["AT_THE_CLOSE", "Closing auction"],
];

export function Ticket() {
  const symbol = useStore(store, (state) => state.symbol);
  const ticket = useStore(store, (state) => state.ticket);
  const quote = useStore(store, (state) => state.quotes[state.symbol]);
  const send = useRef(/** @type {HTMLButtonElement | null} */ (null));
  const isBuy = ticket.side === "BUY";
  const isReviewed = ticket.stage !== "edit";

  useEffect(() => {
    if (ticket.stage === "review") send.current?.focus();
  }, [ticket.stage]);

  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    void submitTicket();
  };
  /** @param {keyof import("./trading.js").Ticket} field */
  const sets = (field) => (/** @type {any} */ event) => editTicket({ [field]: event.target.value });

  const label = ticket.stage === "sending" ? "Sending …"
    : isReviewed ? `${ticket.changes ? "Change to" : "Send"}: ${ticketText(ticket, symbol)}`
    : `Review ${ticket.changes ? "change" : isBuy ? "buy order" : "sell order"}`;
  return html`
    <section class="panel ticket" aria-labelledby="ticket-title">
      <header>
        <h2 id="ticket-title">${ticket.changes ? `Change order ${ticket.changes.orderId}` : html`Order <span class="muted">${symbol}</span>`}</h2>
        ${ticket.changes && html`<button type="button" class="quiet" onClick=${resetTicket}>New order</button>`}
      </header>
      <form class=${`body scrolls ${isBuy ? "buy" : "sell"}`} onSubmit=${submit} novalidate>
        <div class="sides" role="group" aria-label="Side">
          ${[["BUY", "Buy", quote?.ask], ["SELL", "Sell", quote?.bid]].map(([side, text, price]) => html`
            <button type="button" class=${String(side).toLowerCase()} aria-pressed=${ticket.side === side} disabled=${ticket.changes !== null}
              onClick=${() => editTicket({ side: /** @type {"BUY" | "SELL"} */ (side) })}>
              <span>${text}</span><small>${priceText(/** @type {number | null} */ (price))}</small>
            </button>
          `)}
        </div>
        <div class="pair">
          <label>Type
            <select value=${ticket.type} onChange=${sets("type")} disabled=${ticket.changes !== null}>
              ${TYPES.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
            </select>
          </label>
          <label>Valid
            <select value=${ticket.timeInForce} onChange=${sets("timeInForce")} disabled=${ticket.changes !== null}>
              ${TIMES.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
            </select>
          </label>
        </div>
        <${Stepped} id="ticket-quantity" label="Quantity" value=${ticket.quantity} onInput=${sets("quantity")} onStep=${stepQuantity} />
        ${needsPrice(ticket) && html`
          <${Stepped} id="ticket-price" label="Price" value=${ticket.price} onInput=${sets("price")}
            onFocus=${() => ticket.isTouched || editTicket({ price: ticket.price })}
            onStep=${(/** @type {number} */ steps) => stepPrice("price", steps)}>
            ${[["Bid", quote?.bid], ["Last", quote?.last], ["Ask", quote?.ask]].map(([name, price]) => html`
              <button type="button" class="quiet" disabled=${price == null}
                onClick=${() => editTicket({ price: priceText(/** @type {number} */ (price)) })}>${name}</button>
            `)}
          <//>
        `}
        ${needsStop(ticket) && html`
          <${Stepped} id="ticket-stop" label="Stop price" value=${ticket.stopPrice} onInput=${sets("stopPrice")}
            onStep=${(/** @type {number} */ steps) => stepPrice("stopPrice", steps)} />
        `}
        ${!isBuy && !ticket.changes && html`
          <label class="check"><input type="checkbox" checked=${ticket.isShort}
            onChange=${(/** @type {any} */ event) => editTicket({ isShort: event.target.checked })} /> Short sale</label>
        `}
        ${needsPrice(ticket) && !ticket.changes && html`
          <details>
            <summary>Conditions${ticket.postOnly || ticket.displayQuantity ? " ·" : ""}</summary>
            <label class="check"><input type="checkbox" checked=${ticket.postOnly}
              onChange=${(/** @type {any} */ event) => editTicket({ postOnly: event.target.checked })} /> Only add to the book (post only)</label>
            <label>Show only <input inputmode="numeric" placeholder="all" value=${ticket.displayQuantity} onInput=${sets("displayQuantity")} /></label>
          </details>
        `}
        <${Effect} />
        <p class="problem" role="alert">${ticket.problem}</p>
        <button type="submit" id="ticket-send" ref=${send} class=${`send ${isReviewed ? "reviewed" : ""}`} disabled=${ticket.stage === "sending" || !mayTrade()}>
          ${mayTrade() ? label : "Your role cannot trade"}
        </button>
        <p class="hint">${isReviewed ? html`<kbd>Enter</kbd> sends, <kbd>Esc</kbd> goes back` : html`<kbd>Enter</kbd> reviews, then sends`}</p>
      </form>
    </section>
  `;
}

/**
 * A number with buttons; the arrows up and down do the same, ten steps with Shift.
 * @param {{id: string, label: string, value: string, onInput: (event: Event) => void,
 *   onStep: (steps: number) => void, onFocus?: () => void, children?: any}} props
 */
function Stepped({ id, label, value, onInput, onStep, onFocus, children }) {
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const steps = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (!steps) return;
    event.preventDefault();
    onStep(event.shiftKey ? 10 * steps : steps);
  };
  return html`
    <div class="stepped">
      <div class="label"><label for=${id}>${label}</label>${children}</div>
      <div class="steps-of">
        <button type="button" tabindex="-1" aria-label=${`Lower ${label.toLowerCase()}`} onClick=${() => onStep(-1)}>−</button>
        <input id=${id} inputmode="decimal" autocomplete="off" value=${value} onInput=${onInput} onKeyDown=${onKeyDown}
          onFocus=${(/** @type {any} */ event) => { event.target.select(); onFocus?.(); }} />
        <button type="button" tabindex="-1" aria-label=${`Higher ${label.toLowerCase()}`} onClick=${() => onStep(1)}>+</button>
      </div>
    </div>
  `;
}

/** The cost of the order, and how much of it would trade at once. */
function Effect() {
  const ticket = useStore(store, (state) => state.ticket);
  const book = useStore(store, (state) => state.book);
  const last = useStore(store, (state) => state.quotes[state.symbol]?.last ?? null);
  const buyingPower = useStore(store, (state) => state.portfolio?.buyingPower ?? null);
  const held = useStore(store, (state) =>
    state.portfolio?.holdings.find((each) => each.symbol === state.symbol)?.quantity ?? 0);
  const quantity = Number(ticket.quantity) || 0;
  const now = tradesNow(ticket, book);
  const rest = Math.max(0, quantity - now.quantity);
  const price = needsPrice(ticket) ? toUnits(ticket.price) : needsStop(ticket) ? toUnits(ticket.stopPrice) : last;
  const value = now.value + rest * (price ?? 0);
  return html`
    <dl class="effect">
      <div><dt>Trades now</dt><dd>${countText(now.quantity)}${now.quantity ? html` <small>at ${priceText(Math.round(now.value / now.quantity))}</small>` : ""}</dd></div>
      <div><dt>${needsStop(ticket) ? "Waits for the stop price" : ticket.type === "MARKET" || ["IOC", "FOK"].includes(ticket.timeInForce) ? "Not in the book" : "Then waits in the book"}</dt><dd>${countText(rest)}</dd></div>
      <div><dt>${ticket.side === "BUY" ? "Cost" : "Proceeds"}</dt><dd>${quantity && (price || now.quantity) ? moneyText(value) : "–"}</dd></div>
      <div><dt>Position now</dt><dd>${countText(held).replace("-", "−")}</dd></div>
      <div><dt>Buying power</dt><dd>${buyingPower === null ? "no limit" : moneyText(buyingPower)}</dd></div>
    </dl>
  `;
}
