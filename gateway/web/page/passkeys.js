/** The steps in which a user lists, adds, names and removes passkeys. */

import { html } from "./vendor/preact-htm.js";
import { notify } from "./notices.js";
import { ProofField, attestation, proofIn } from "./proof.js";
import { changeCredentials, requestOnce } from "./requests.js";

const PATH = "/v1/passkeys";

/**
 * @typedef {import("./second-factor.js").Factor} Factor
 * @typedef {{passkeyId: string, label: string, added: string, lastUsed: string | null, isSynced: boolean, logsInAlone: boolean}} Passkey
 */

/**
 * @param {(step: import("./second-factor.js").Step) => void} show
 * @param {(answer: {recoveryCodes: string[]}) => void} showCodes
 * @param {() => unknown} done
 */
export function passkeySteps(show, showCodes, done) {
  async function list() {
    const [factor, { passkeys }] = await Promise.all([requestOnce("GET", "/v1/second-factor"), requestOnce("GET", PATH)]);
    if (!passkeys.length) return add(factor);
    const content = html`
      <ul class="passkeys" aria-label="Passkeys">${passkeys.map((/** @type {Passkey} */ each) => html`
        <li>
          <div><b>${nameOf(each)}</b><span class="muted">${factsOf(each)}</span></div>
          <button type="button" aria-label=${`Rename ${nameOf(each)}`} onClick=${() => rename(each)}>Rename</button>
          <button type="button" aria-label=${`Remove ${nameOf(each)}`} onClick=${() => remove(each)}>Remove</button>
        </li>
      `)}</ul>
      <p class="muted">Remove each passkey that you do not know or no longer have. Recovery codes left: ${factor.recoveryCodes}.</p>
    `;
    show({ name: "passkeys", button: "Add another", content, send: async () => add(factor) });
  }

  /** @param {Factor} factor */
  function add({ isOn, confirmWith, passkeys }) {
    const content = html`
      <p>A passkey logs you in with the fingerprint, face or PIN of your device.
        ${isOn ? " Confirm with a second factor that you have now." : " It is also your second factor, so your password alone is then no longer enough."}</p>
      <${LabelField} label="" />
      ${confirmWith === "password" && html`<label>Current password <input name="password" type="password" autocomplete="current-password" required /></label>`}
      ${isOn && html`<${ProofField} hasPasskeys=${passkeys} />`}
    `;
    show({ name: "add", button: "Add a passkey", content, send: enrol });
  }

  /** The proof is used up, so a second attempt starts after it. @param {FormData} form */
  async function enrol(form) {
    const proof = await proofIn(form);
    const options = await requestOnce("POST", `${PATH}/enrolment`, { password: form.get("password") ?? "", ...proof });
    const create = async () => {
      const added = await changeCredentials(PATH, { credential: await attestation(options), label: form.get("label") });
      notify("good", "The passkey is added, and your other logins have ended.");
      return added.recoveryCodes.length ? showCodes(added) : list();
    };
    show({ name: "create", button: "Create the passkey", content: html`<p>Your browser now asks where to keep the new passkey.</p>`, send: create });
    // Two questions of the browser in a row would look like one that has failed.
    if (!proof.passkey) await create();
  }

  /** @param {Passkey} passkey */
  function rename({ passkeyId, label }) {
    const send = (/** @type {FormData} */ form) => requestOnce("PATCH", `${PATH}/${passkeyId}`, { label: form.get("label") }).then(list);
    show({ name: "rename", button: "Save", content: html`<${LabelField} label=${label} />`, send });
  }

  /** @param {Passkey} passkey */
  function remove(passkey) {
    const content = html`
      <p>Remove <b>${nameOf(passkey)}</b>? This ends your logins in other browsers. Delete it on its device too.</p>
      <${ProofField} hasPasskeys />
    `;
    const send = async (/** @type {FormData} */ form) => {
      await changeCredentials(`${PATH}/${passkey.passkeyId}/removal`, await proofIn(form));
      notify("good", "The passkey is removed.");
      done();
    };
    show({ name: "remove", button: "Remove the passkey", content, send });
  }

  return { list, add };
}

/** @param {{label: string}} props */
function LabelField({ label }) {
  return html`<label>Name of the passkey <input name="label" defaultValue=${label} maxlength="60" autocomplete="off" placeholder="such as phone" /></label>`;
}

/** @param {Passkey} passkey */
function nameOf({ label }) {
  return label || "Passkey";
}

/** @param {Passkey} passkey */
function factsOf({ added, lastUsed, isSynced, logsInAlone }) {
  const date = (/** @type {string} */ time) => new Date(time).toLocaleDateString("sv"); // year-month-day
  const facts = [`added ${date(added)}`, lastUsed ? `last used ${date(lastUsed)}` : "not used yet", isSynced && "synced", !logsInAlone && "only as a second factor"];
  return facts.filter(Boolean).join(", ");
}
