/** The forms with which a risk user sets limits and uses the kill switch. */

import { html, useState } from "./vendor/preact-htm.js";
import { Dialog } from "./dialog.js";
import { LIMIT_TABLE } from "./limits.js";
import { notify } from "./notices.js";
import { countText, countedText, moneyText, priceText, toUnits } from "./numbers.js";
import { Refusal, messageOf, request, requestOnce } from "./requests.js";
import { typedAmount, typedCount } from "./typed-numbers.js";

/** @typedef {{scope: string, name: string, symbol?: string | null}} Party */

/** The limits that a firm can have too come first, so they have the same places in both forms. */
const IN_FORM_ORDER = [...LIMIT_TABLE].sort((a, b) => Number(b.leadsForm) - Number(a.leadsForm) || Number(b.isOfFirms) - Number(a.isOfFirms));

/** @type {Record<string, {label: string, isMoney?: boolean, isOfFirms?: boolean}>} */
export const LIMITS = {
  ...Object.fromEntries(IN_FORM_ORDER.map(({ key, label, unit, isOfFirms }) => [key, { label, isMoney: unit === "money", isOfFirms }])),
  breachAction: { label: "At the limit on loss or net", isOfFirms: true },
};
const ACTIONS = [["none", "nothing more"], ["warn", "warn"], ["block", "only reduce"], ["kill", "halt"]];
const STATUSES = [
  ["halted", "Cancel open orders, and accept no new ones"],
  ["suspended", "Let open orders rest, and accept no new ones"],
  ["reducing", "Accept only orders that reduce a position"],
];

/**
 * A value or a use of a limit, as the server sends it, for people.
 * @param {string} name
 * @param {string | null} text
 */
export function limitText(name, text) {
  if (text === null) return "–";
  if (name === "breachAction") return ACTIONS.find(([action]) => action === text)?.[1] ?? text;
  return LIMITS[name].isMoney ? moneyText(toUnits(text)) : countText(Number(text));
}

/** @param {Party} party */
export function partyText({ scope, name, symbol }) {
  return `${scope} ${name}`.trim() + (symbol ? ` in ${symbol}` : "");
}

/**
 * The state of a form whose request ends it.
 * @param {() => void} onClose
 */
function useChange(onClose) {
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);
  /** @param {Promise<any>} sent */
  const follow = async (sent) => {
    setWaits(true);
    setProblem("");
    try {
      const { text, canceledOrders, breachStatus } = await sent;
      const canceled = canceledOrders ? ` Canceled: ${countedText(canceledOrders, "open order")}.` : "";
      notify(breachStatus ? "bad" : "good", `${text[0].toUpperCase()}${text.slice(1)}.${canceled}`);
      onClose();
    } catch (error) {
      const doubt = error instanceof Refusal && error.isInDoubt ? " The change may have been made." : "";
      setProblem(messageOf(error) + doubt);
      setWaits(false);
    }
  };
  return { problem, setProblem, waits, follow };
}

function Reason() {
  return html`<label class="whole">Reason <input name="reason" maxlength="200" autocomplete="off" placeholder="for the audit list" /></label>`;
}

/** @param {{party: Party, sessions?: {session: string}[], isLift?: boolean, onClose: () => void}} props */
export function KillDialog({ party, sessions, isLift, onClose }) {
  const { problem, waits, follow } = useChange(onClose);
  /** @param {FormData} form */
  const submit = (form) => {
    const [session, symbol, status, reason] = ["session", "symbol", "status", "reason"].map((name) => String(form.get(name) ?? ""));
    const whom = session ? { scope: "session", name: session } : { scope: party.scope, name: party.name };
    const body = { ...whom, symbol: isLift ? party.symbol ?? "" : symbol.trim(), status: isLift ? "active" : status, reason };
    // A stop is sent again through a failover. A late lift could undo a colleague's stop.
    void follow((isLift ? requestOnce : request)("POST", "/v1/firm/kill-switch", body));
  };
  return html`
    <${Dialog} title=${`${isLift ? "Lift the status of" : "Stop"} ${partyText(party)}`} button=${waits ? "Sending …" : isLift ? "Lift" : "Stop"}
      isDanger=${!isLift} isDisabled=${waits} problem=${problem} onSubmit=${submit} onClose=${onClose}>
      ${isLift ? html`<p class="muted">Orders are accepted again, unless another status applies.</p>` : html`
        <label>Effect <select name="status">${STATUSES.map(([status, text]) => html`<option value=${status}>${text}</option>`)}</select></label>
        ${sessions && html`
          <label>Session <select name="session">
            <option value="">all sessions of the account</option>
            ${sessions.map(({ session }) => html`<option value=${session}>${session}</option>`)}
          </select></label>
        `}
        <label>Instrument <input name="symbol" placeholder="all" maxlength="8" autocomplete="off" autocapitalize="characters" /></label>
      `}
      <${Reason} />
    <//>
  `;
}

/** @param {{party: Party, limits: any[], onClose: () => void}} props */
export function LimitsDialog({ party, limits, onClose }) {
  const { problem, setProblem, waits, follow } = useChange(onClose);
  const names = Object.keys(LIMITS).filter((name) => party.scope === "account" || LIMITS[name].isOfFirms);
  const known = Object.fromEntries(limits.map((each) => [each.name, each]));
  /** @param {string} name */
  const shown = (name) => {
    const own = known[name]?.firm;
    return name === "breachAction" ? own ?? "none" : own ? limitText(name, own) : "";
  };

  /** @param {FormData} form */
  const submit = (form) => {
    /** @type {Record<string, string | number>} */
    const body = {};
    for (const name of names) {
      const text = String(form.get(name)).trim();
      if (text === shown(name)) continue; // a colleague may have changed it meanwhile
      if (name === "breachAction") {
        body[name] = text;
        continue;
      }
      const { label, isMoney } = LIMITS[name];
      const { value, problem: wrong } = (isMoney ? typedAmount : typedCount)(text || "0");
      if (value === null) return setProblem(`${label} ${wrong}.`);
      if (text && value <= 0) return setProblem(`${label} must be above 0. An empty field removes the limit.`);
      body[name] = isMoney ? priceText(value) : value;
    }
    if (!Object.keys(body).length) return setProblem("No value has changed.");
    const path = party.scope === "firm" ? "/v1/firm/limits" : `/v1/firm/accounts/${encodeURIComponent(party.name)}/limits`;
    void follow(requestOnce("PATCH", path, { ...body, reason: String(form.get("reason")) }));
  };

  /** @param {string} name */
  const facts = (name) => [["used", known[name]?.used], ["exchange:", known[name]?.exchange], ["clearing firm:", known[name]?.clearingFirm]]
    .filter(([, text]) => text).map(([word, text]) => `${word} ${limitText(name, text)}`).join("; ");
  return html`
    <${Dialog} title=${`Limits of ${partyText(party)}`} button=${waits ? "Sending …" : "Set"} isDisabled=${waits}
      problem=${problem} onSubmit=${submit} onClose=${onClose}>
      <p class="muted">These are the firm's own limits. Those of the exchange and the clearing firm also apply.</p>
      <div class="limit-fields">
        ${names.map((name) => html`
          <label>${LIMITS[name].label}
            ${name === "breachAction"
              ? html`<select name=${name}>${ACTIONS.map(([action, text]) => html`<option value=${action} defaultSelected=${action === shown(name)}>${text}</option>`)}</select>`
              : html`<input name=${name} inputmode="decimal" autocomplete="off" placeholder="none" defaultValue=${shown(name)} />`}
            <small>${facts(name)}</small>
          </label>
        `)}
        <${Reason} />
      </div>
    <//>
  `;
}
