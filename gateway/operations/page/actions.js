/** Actions of operators: each asks for a reason, an emergency for a word as well. */

import { html, useEffect, useState } from "../../web/page/vendor/preact-htm.js";
import { saveBlob } from "../../web/page/csv.js";
import { Dialog } from "../../web/page/dialog.js";
import { findNames } from "../../web/page/find.js";
import { LIMIT_TABLE } from "../../web/page/limits.js";
import { notify } from "../../web/page/notices.js";
import { countText, exactText, priceText } from "../../web/page/numbers.js";
import { Refusal, messageOf, requestOnce } from "../../web/page/requests.js";
import { useStore } from "../../web/page/store.js";
import { typedAmount, typedCount } from "../../web/page/typed-numbers.js";
import { namedTime } from "../../web/page/times.js";
import { partitionQuery } from "./address.js";
import { reload, store } from "./state.js";

const SUGGESTIONS = 30;
const REASON_LENGTH = 1_024;
const LINES_WITHOUT_COUNT = 5;
const BUST_MS = 150_000; // an older trade is looked up in the events of two days

/**
 * @typedef {{name: string, label: string, options?: string[][], hint?: string, isOptional?: boolean, length?: number, number?: "amount" | "count",
 *   names?: (values: Record<string, string>) => string,
 *   onlyWith?: (values: Record<string, string>) => boolean}} Field names: which of /v1/names can be chosen
 * @typedef {{title: string, text: string, button: string, path: string, word?: string,
 *   fields?: Field[], first?: Record<string, string>, detailsAt?: string, lines?: string[], answerMs?: number, reasonLength?: number,
 *   isReasonOptional?: boolean, mayRepeat?: (values: Record<string, string>) => boolean, onDone?: (answer: any) => void, fileName?: (values: Record<string, string>) => string,
 *   body: (values: Record<string, string>, isAsked: boolean) => object}} Action detailsAt: the path of a change that is shown whole before it is answered;
 *   isAsked: the operator has seen the exchange's question about these values; fileName: the answer is a file;
 *   mayRepeat: false if these values would take effect twice, so the dialog sends nothing after an unknown outcome
 */

/** The changes of all instruments: verb, text of the button. */
export const ALL_INSTRUMENTS = [["open", "Open all"], ["halt", "Halt all"], ["resume", "Resume all"], ["close", "Close all"], ["emergency-close", "Emergency close"]];

const MARKET_TEXTS = {
  open: "Continuous trading starts, whatever the schedule says. Collected orders trade at once, without an auction call.",
  halt: "Open orders stay, new ones are rejected. Only an operator ends a halt.",
  resume: "Trading continues in the phase that the schedule has now.",
  close: "Trading ends for the rest of the day. Open orders stay until the day ends.",
  "emergency-close": "Trading ends at once and every open order is canceled. Only an operator opens it again.",
};

/**
 * @param {string} verb
 * @param {string} symbol "" for all instruments
 * @returns {Action}
 */
export function changeInstrument(verb, symbol) {
  const what = `${verb[0].toUpperCase()}${verb.slice(1)}`.replace("-", " ");
  return {
    title: `${what} ${symbol || "all instruments"}`,
    text: MARKET_TEXTS[/** @type {keyof typeof MARKET_TEXTS} */ (verb)],
    button: what,
    path: "/v1/market",
    word: symbol ? undefined : verb.replace("emergency-", "").toUpperCase(),
    body: () => ({ action: verb, symbol }),
  };
}

const IS_NAMED = (/** @type {Record<string, string>} */ values) => values.scope !== "everybody";

/** @type {Action} */
export const KILL = {
  title: "Kill switch",
  text: "Order entry is blocked at once, then open orders are canceled. Only an operator can lift it.",
  button: "Stop",
  path: "/v1/status",
  word: "STOP",
  fields: [
    { name: "scope", label: "Whom", options: [["firm", "a firm"], ["account", "an account"], ["session", "a session"], ["everybody", "everybody"]] },
    { name: "name", label: "Name", onlyWith: IS_NAMED, names: ({ scope }) => scope },
    { name: "symbol", label: "Instrument", isOptional: true, hint: "all", names: () => "symbol" },
    { name: "status", label: "Open orders", options: [["halted", "cancel them"], ["suspended", "let them rest"], ["reducing", "only orders that reduce a position"]] },
  ],
  body: ({ scope, name, symbol, status }) => ({ scope, name: scope === "everybody" ? "" : name, symbol, status }),
};

/**
 * The kill switch for a firm, an account, a session or all.
 * @param {string} scope
 * @param {string} name
 * @returns {Action}
 */
export function stop(scope, name) {
  return { ...KILL, title: `Kill switch: ${scope} ${name}`, first: { scope, name } };
}

/** @type {Action} */
export const DEPOSIT = {
  title: "Deposit or withdraw cash",
  text: "A deposit can be spent at once. A withdrawal takes only what no order and no position needs.",
  button: "Book",
  path: "/v1/deposits",
  fields: [
    { name: "account", label: "Account", names: () => "account" },
    { name: "amount", label: "Amount", number: "amount", hint: "250,000.00, or -500.00 to withdraw" },
    { name: "reference", label: "Reference", isOptional: true, length: 80, hint: "the bank's; it is booked once" },
  ],
  // An invented reference would turn off the checks for an equal payment, also those after a restore.
  mayRepeat: ({ reference }) => Boolean(reference),
  body: ({ account, amount, reference }, isAsked) => ({ account, amount, reference, askFirst: !isAsked, force: isAsked }),
};

/** @type {Action} */
export const RESET_FACTOR = {
  title: "Reset 2FA",
  text: "The user's passkeys are removed and the logins end, and the next one needs no code. Make sure that the request comes from that person.",
  button: "Reset",
  path: "/v1/factor-resets",
  fields: [{ name: "user", label: "User" }],
  body: ({ user }) => ({ user }),
};

/** @type {Field[]} */
const LIMIT_FIELDS = LIMIT_TABLE.flatMap(({ key, unit, operatorsField }) =>
  operatorsField ? [{ name: key, ...operatorsField, isOptional: true, number: unit === "money" ? "amount" : "count" }] : []);

/**
 * An amount is sent as its text, and a count as a number. "" and null keep the limit.
 * @param {Field} field
 * @param {string} text
 */
function limitValue(field, text) {
  if (field.number === "amount") return text;
  return text ? Number(text) : null;
}

/** @type {Action} */
export const LIMITS = {
  title: "Limits",
  text: "These are the exchange's daily limits. An empty field keeps its limit, and 0 removes it.",
  button: "Set",
  path: "/v1/limits",
  fields: [
    { name: "scope", label: "Whose", options: [["account", "an account"], ["firm", "a firm"]] },
    { name: "name", label: "Name", names: ({ scope }) => scope },
    ...LIMIT_FIELDS,
  ],
  body: (values) => ({
    scope: values.scope,
    name: values.name,
    ...Object.fromEntries(LIMIT_FIELDS.map((field) => [field.name, limitValue(field, values[field.name])])),
  }),
};

/**
 * @param {{scope: string, name: string, symbol: string, set_by?: string}} row
 * @returns {Action}
 */
export function reinstate({ scope, name, symbol, set_by: setBy }) {
  return {
    title: `Reinstate ${scope} ${name}`.trim(),
    text: `${setBy ? "A risk user of the firm has set this status. " : ""}New orders are accepted again${symbol ? ` in ${symbol}` : ""}. Orders that were canceled stay so.`,
    button: "Reinstate",
    path: "/v1/status",
    body: () => ({ scope, name, symbol, status: "active", asFirm: setBy === "firm" }),
  };
}

/**
 * @param {{number: number, change: string, operator: string, reason: string, partition?: number}} change
 * @param {boolean} isApproved
 * @returns {Action}
 */
export function answerChange({ number, change, operator, reason, partition }, isApproved) {
  const path = `/v1/changes/${number}${partitionQuery({ partition })}`;
  const verb = isApproved ? "Approve" : "Reject";
  return {
    title: `${verb} change ${number}${partition === undefined ? "" : ` of partition ${partition}`}`,
    text: `${operator} has proposed: ${change}${reason && ` (${reason})`}`,
    detailsAt: path,
    button: verb,
    path,
    body: () => ({ isApproved }),
  };
}

/**
 * @param {any} trade a row of /v1/trades
 * @returns {Action}
 */
export function bust(trade) {
  return {
    title: `Bust trade ${trade.match_number}`,
    text: "The trade becomes void, and this cannot be undone. Both accounts get back their cash, shares and fees. Their orders do not regain the quantity.",
    lines: [
      `${countText(trade.quantity)} ${trade.symbol} at ${priceText(trade.price)}, traded at ${namedTime(trade.time_ns / 1e6)}`,
      `Buyer: ${trade.buy_account}, order ${trade.buy_order_id}`,
      `Seller: ${trade.sell_account}, order ${trade.sell_order_id}`,
    ],
    button: "Bust",
    path: "/v1/busts",
    word: "BUST",
    answerMs: BUST_MS,
    body: () => ({ match: trade.match_number }),
  };
}

/** @param {Action} action */
export function ask(action) {
  store.set({ action });
}

/**
 * The values and rows of a change. A long list scrolls.
 * @param {{lines: string[] | null}} props
 */
export function Details({ lines }) {
  if (!lines?.length) return null;
  return html`
    ${lines.length > LINES_WITHOUT_COUNT && html`<div class="muted">${countText(lines.length)} lines; scroll to read all</div>`}
    <ul class="details" tabindex="0" aria-label="Details">${lines.map((line) => html`<li>${line}</li>`)}</ul>
  `;
}

export function ActionDialog() {
  const action = useStore(store, (state) => state.action);
  return action && html`<${ActionForm} key=${action.title} action=${action} />`;
}

/**
 * What a field sends, and for a number how it was understood.
 * @param {Field} field
 * @param {string} text
 */
function read(field, text) {
  if (!field.number || !text.trim()) return { sent: text.trim(), note: "", isWrong: false };
  const { value, problem } = (field.number === "amount" ? typedAmount : typedCount)(text);
  if (value === null) return { sent: "", note: `This ${field.number === "amount" ? "amount" : "number"} ${problem}.`, isWrong: true };
  const [sent, shown] = field.number === "amount" ? [value ? priceText(value) : "0", exactText(value)] : [String(value), countText(value)];
  return { sent, note: `Understood as ${shown}`, isWrong: false };
}

/** @param {{action: Action}} props */
function ActionForm({ action }) {
  const [values, setValues] = useState(() => firstValues(action));
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);
  const [isLocked, setLocked] = useState(false);
  const [question, setQuestion] = useState(/** @type {{about: string, lines: string[]} | null} */ (null));
  const [names, setNames] = useState(/** @type {Record<string, string[]>} */ ({}));
  const [details, setDetails] = useState(/** @type {string[] | null} */ (action.detailsAt ? null : action.lines ?? []));
  useEffect(() => {
    if (action.detailsAt) requestOnce("GET", action.detailsAt).then((found) => setDetails(found.details), (error) => setProblem(messageOf(error)));
    if (action.fields) requestOnce("GET", "/v1/names").then(setNames, () => null); // they can be typed as well
  }, []);

  /** @param {any} event */
  const change = ({ target }) => setValues((known) => ({ ...known, [target.name]: target.value }));
  const close = () => store.state.action === action && store.set({ action: null });
  const fields = (action.fields ?? [])
    .filter((field) => field.onlyWith?.(values) ?? true)
    .map((field) => ({ ...field, ...read(field, values[field.name]) }));
  const isConfirmed = !action.word || values.word.trim().toUpperCase() === action.word;

  const sent = Object.fromEntries(fields.map((field) => [field.name, field.sent]));
  const warnings = question?.about === JSON.stringify(sent) ? question.lines : null; // other values need a new question
  const lacksWord = Boolean(warnings) && values.word.trim().toUpperCase() !== "YES"; // a double click must not answer it

  const submit = async () => {
    setWaits(true);
    setProblem("");
    try {
      const body = action.body(sent, Boolean(warnings));
      const found = await requestOnce("POST", action.path, { ...body, reason: values.reason }, action.answerMs);
      if (found.question) {
        if (store.state.action !== action) notify("bad", `${action.title}: ${found.text}: ${found.question.join("; ")}`);
        setQuestion({ about: JSON.stringify(sent), lines: found.question });
        setValues((known) => ({ ...known, word: "" }));
        setWaits(false);
        return;
      }
      if (action.fileName) saveBlob(action.fileName(sent), new Blob([found]));
      else notify(found.missing_partitions ? "bad" : found.change ? "plain" : "good", found.text);
      action.onDone?.(found);
      close();
    } catch (error) {
      const isInDoubt = error instanceof Refusal && error.isInDoubt;
      const locks = isInDoubt && action.mayRepeat?.(sent) === false;
      const text = messageOf(error) + (isInDoubt ? " The action may have taken effect: check the audit trail." : "")
        + (locks ? " This dialog does not send it again, because it could take effect twice." : "");
      setLocked(locks);
      if (store.state.action === action) setProblem(text);
      else notify("bad", `${action.title}: ${text}`); // the dialog is closed already
      setWaits(false);
    }
    reload();
  };

  return html`
    <${Dialog} title=${action.title} button=${waits ? "Sending …" : action.button} isDanger=${Boolean(action.word)} problem=${problem}
      isDisabled=${waits || isLocked || !details || !isConfirmed || lacksWord || fields.some((field) => field.isWrong)} onSubmit=${submit} onClose=${close}>
      <p class="muted">${action.text}</p>
      <${Details} lines=${details} />
      ${fields.map((field) => html`
        <label key=${field.name}>${field.label}
          ${field.options
            ? html`<select name=${field.name} value=${values[field.name]} required=${!field.isOptional} onChange=${change}>
                ${field.options.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
              </select>`
            : html`<input name=${field.name} value=${values[field.name]} placeholder=${field.hint} maxlength=${field.length ?? 64}
                required=${!field.isOptional} list=${field.names && `names-${field.name}`} autocomplete="off" spellcheck=${false} onInput=${change} />`}
          ${field.note && html`<small class=${field.isWrong ? "down" : ""}>${field.note}</small>`}
          ${field.names && names.partial?.includes(field.names(values)) && html`<small>Only the first names are suggested. Type any other one in full.</small>`}
          ${field.names && html`<datalist id=${`names-${field.name}`}>
            ${findNames(names[field.names(values)] ?? [], values[field.name]).slice(0, SUGGESTIONS).map((name) => html`<option value=${name}></option>`)}
          </datalist>`}
        </label>
      `)}
      <label>Reason${action.isReasonOptional && " (optional)"} <input name="reason" value=${values.reason} required=${!action.isReasonOptional} maxlength=${action.reasonLength ?? REASON_LENGTH} autocomplete="off" onInput=${change} /></label>
      ${warnings && html`<div class="down" role="alert">${warnings.map((line) => html`<p>Warning: ${line}.</p>`)}</div>`}
      ${(action.word || warnings) && html`
        <label>Type ${action.word ?? "YES"} to confirm
          <input name="word" value=${values.word} required autocomplete="off" spellcheck=${false} onInput=${change} /></label>
      `}
    <//>
  `;
}

/** @param {Action} action */
function firstValues(action) {
  /** @type {Record<string, string>} */
  const values = { reason: "", word: "" };
  for (const field of action.fields ?? []) values[field.name] = field.options?.[0][0] ?? "";
  return { ...values, ...action.first };
}
