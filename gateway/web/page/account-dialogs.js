/** The dialogs in which customers make and revoke keys, change their address, and reset or close the account. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { Dialog } from "./dialog.js";
import { notify } from "./notices.js";
import { moneyText, toUnits } from "./numbers.js";
import { ProofField, proofIn } from "./proof.js";
import { Refusal, changeCredentials, messageOf, request, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { Store, useStore } from "./store.js";

/** @typedef {{customer: import("./account.js").Customer, apiKey: {keyId: string, secret: string}, onClose: (answer?: any) => void}} Props */

/** @param {unknown} error */
export function sentenceOf(error) {
  const text = messageOf(error);
  return text[0].toUpperCase() + text.slice(1);
}

/**
 * A dialog that sends one request. With `needsProof` it asks for what the login lacks to be fresh.
 * @param {{title: string, button: string, isDanger?: boolean, needsProof?: boolean, done?: string,
 *   send: (form: FormData, proof: object) => Promise<any>, onClose: (answer?: any) => void, children: any}} props
 */
function Change({ title, button, isDanger, needsProof, done, send, onClose, children }) {
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);
  const [factor, setFactor] = useState(/** @type {{confirmWith: string, passkeys: number | null} | null} */ (null));
  useEffect(() => { // the login may have aged while the dialog was open
    if (needsProof && !waits) request("GET", "/v1/second-factor").then(setFactor, () => {});
  }, [waits]);
  /** @param {FormData} form */
  const submit = async (form) => {
    setWaits(true);
    setProblem("");
    try {
      const answer = await send(form, { password: form.get("password") ?? "", ...await proofIn(form) });
      if (done) notify("good", done);
      onClose(answer);
    } catch (error) {
      setProblem(sentenceOf(error) + (error instanceof Refusal && error.isInDoubt ? " The change may have been made." : ""));
      setWaits(false);
    }
  };
  return html`
    <${Dialog} title=${title} button=${waits ? "Sending …" : button} isDanger=${isDanger} isDisabled=${waits} problem=${problem}
      onSubmit=${submit} onClose=${() => onClose()}>
      ${children}
      ${factor?.confirmWith === "password" && html`<label>Your password <input name="password" type="password" autocomplete="current-password" required /></label>`}
      ${factor?.confirmWith === "code" && html`<${ProofField} hasPasskeys=${factor.passkeys} />`}
    <//>
  `;
}

/** @param {Props} props */
export function KeyDialog({ onClose }) {
  /** @param {FormData} form @param {object} proof */
  const send = (form, proof) => requestOnce("POST", "/v1/keys", { days: Number(form.get("days")) || null, ...proof });
  return html`
    <${Change} title="Make an API key" button="Make key" needsProof send=${send} onClose=${onClose}>
      <p>A program with this key can see and trade all that you can. It cannot make keys, change your address, or reset or close the account.</p>
      <label>Days until it expires <input name="days" type="number" min="1" max="3650" placeholder="as long as allowed" /></label>
    <//>
  `;
}

/** @param {Props} props */
export function SecretDialog({ apiKey: { keyId, secret }, onClose }) {
  const [copied, setCopied] = useState("");
  const { symbol, instruments } = store.state;
  const program = `import time

from alpaca.trading.client import TradingClient
from alpaca.trading.requests import MarketOrderRequest

client = TradingClient(
    "${keyId}",
    "${secret}",
    url_override="${location.origin}",
)
print(client.get_account().equity)
order = client.submit_order(MarketOrderRequest(
    symbol=${JSON.stringify(symbol)}, qty=${instruments.get(symbol)?.lot ?? 1},
    side="buy", time_in_force="day",
))
time.sleep(1)
order = client.get_order_by_id(order.id)
print("Order:", order.status.value)
print("Shares bought:", order.filled_qty)
if order.filled_avg_price:
    print("Price:", order.filled_avg_price)
if order.status == "canceled":
    print("Too few sellers? See the book.")
`;
  /** @param {string} what @param {string} text */
  const copy = async (what, text) => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(`The ${what} is copied.`);
    } catch {
      setCopied(`The browser does not allow that: select the ${what}, and copy it.`);
    }
  };
  return html`
    <${Dialog} title="Your new API key" button="I have saved it" onSubmit=${() => onClose()} onClose=${() => onClose()}>
      <p>Save the secret now. It is not shown again.</p>
      <label>Key ID <input readonly value=${keyId} /></label>
      <label>Secret <input readonly autocomplete="off" value=${secret} /></label>
      <p>After <code>pip install alpaca-py</code>, this program buys ${symbol}:</p>
      <pre class="program" tabindex="0">${program}</pre>
      <p class="row-buttons">
        <button type="button" onClick=${() => copy("program", program)}>Copy program</button>
        <button type="button" onClick=${() => copy("secret", secret)}>Copy secret</button>
      </p>
      <p class="muted" role="status">${copied}</p>
    <//>
  `;
}

/** @param {Props} props */
export function RevokeDialog({ apiKey: { keyId }, onClose }) {
  const send = () => requestOnce("DELETE", `/v1/keys/${encodeURIComponent(keyId)}`);
  return html`
    <${Change} title="Revoke this key?" button="Revoke key" isDanger done="The key is revoked." send=${send} onClose=${onClose}>
      <p>Programs with key ${keyId} lose their access at once. Their open orders stay.</p>
    <//>
  `;
}

/** @param {Props} props */
export function AddressDialog({ onClose }) {
  /** @param {FormData} form @param {object} proof */
  const send = (form, proof) => requestOnce("POST", "/v1/customer/email", { email: form.get("email"), ...proof });
  return html`
    <${Change} title="Change your mail address" button="Send link" needsProof done="Open the link in the mail to your new address." send=${send} onClose=${onClose}>
      <p>The new address gets a link. Your present address stays valid until you open it.</p>
      <label>New address <input name="email" type="email" autocomplete="email" required /></label>
    <//>
  `;
}

/** @param {Props} props */
export function ResetDialog({ customer, onClose }) {
  const send = () => request("POST", "/v1/customer/reset", { number: customer.resets.length + 1 });
  return html`
    <${Change} title="Reset your paper account?" button="Reset" isDanger done="Your account is reset." send=${send} onClose=${onClose}>
      <p>Your orders are canceled, your positions are removed, and you start again with ${moneyText(toUnits(customer.resetCash))} in cash.</p>
      <p>Your keys and your history stay. A ranking shows how often you have reset.</p>
    <//>
  `;
}

/** @param {Props} props */
export function CloseDialog({ customer, onClose }) {
  /** @param {FormData} form @param {object} proof */
  const send = (form, proof) => requestOnce("POST", "/v1/customer/close", { account: String(form.get("account")).trim().toUpperCase(), ...proof });
  return html`
    <${Change} title="Close your account?" button="Close for good" isDanger needsProof done="Your account is closed." send=${send} onClose=${onClose}>
      <p>${customer.isPaper && "Your orders are canceled, and you give up your play money and positions. "}Your API keys end, and you cannot trade again.</p>
      <p>You can still log in and read your statements. To have your address erased, ask the exchange's operator.</p>
      <label>Type ${customer.account} to confirm <input name="account" autocomplete="off" autocapitalize="characters" spellcheck=${false} required /></label>
    <//>
  `;
}

const link = new Store({ token: "" });

/** The token leaves the address bar at once, and waits here for the login. @param {string} url */
function takeLink(url) {
  const [, token] = /^#address=([\w.-]+)/.exec(new URL(url).hash) ?? [];
  if (!token) return;
  history.replaceState(null, "", location.pathname);
  link.set({ token });
}
takeLink(location.href);
addEventListener("hashchange", (event) => takeLink(event.newURL));

/** The text of the login form while the link for a new address waits; otherwise "". */
export function useLinkHint() {
  return useStore(link, (state) => state.token) && "To confirm your new address, log in with your old one or your user name.";
}

export function AddressConfirmation() {
  const token = useStore(link, (state) => state.token);
  const send = () => changeCredentials("/v1/customer/email/confirm", { token });
  return token && html`
    <${Change} key=${token} title="Use your new mail address?" button="Confirm address" done="Your mail address is changed." send=${send} onClose=${() => link.set({ token: "" })}>
      <p>From now on you log in with the address that has received this link. Your logins in other browsers end.</p>
    <//>
  `;
}
