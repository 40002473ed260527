/** The second factor: its enrolment, its recovery codes, and its removal. */

import { html, useEffect, useLayoutEffect, useState } from "./vendor/preact-htm.js";
import { Dialog } from "./dialog.js";
import { notify } from "./notices.js";
import { passkeySteps } from "./passkeys.js";
import { CodeField, ProofField, proofIn } from "./proof.js";
import { Refusal, changeCredentials, messageOf, requestOnce } from "./requests.js";

const PATH = "/v1/second-factor";
const QUIET_ZONE = 4;
const MODULE_PX = 4;
const RENEW = ["recovery", "Make new recovery codes"];
const CHANGES = [RENEW, ["replace", "Move it to another authenticator"], ["remove", "Turn it off"]];
const CHANGES_WITH_PASSKEYS = [RENEW, CHANGES[1], ["remove", "Remove the authenticator app"]];
const CHANGES_WITHOUT_APP = [RENEW, ["replace", "Add an authenticator app"]];

/**
 * @typedef {{isOn: boolean, recoveryCodes: number, confirmWith: string, hasApp: boolean, passkeys: number | null}} Factor
 * @typedef {{name: string, content: any, button: string, send: (form: FormData) => Promise<unknown>}} Step
 */

/** The second factor of the user; null until it is known. */
export function useSecondFactor() {
  const [factor, setFactor] = useState(/** @type {Factor | null} */ (null));
  useEffect(() => void requestOnce("GET", PATH).then(setFactor, () => {}), []);
  return factor;
}

/**
 * The steps of a form, for a dialog or for the whole page.
 * @param {"chosen" | "passkeys" | "required" | "login"} cause "login": the provider has logged the user in, and a code is missing
 * @param {() => unknown} done
 */
export function useEnrolment(cause, done) {
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);
  const [step, setStep] = useState(/** @returns {Step} */ () => ({ name: "load", button: "Continue", content: null, send: load }));
  /** @param {Step} next */
  const show = (next) => {
    setProblem("");
    setStep(next);
  };
  const passkeys = passkeySteps(show, showCodes, done);

  async function load() {
    if (cause === "passkeys") return passkeys.list();
    setStep(cause === "login" ? loginStep(await requestOnce("GET", "/v1/login/options")) : firstStep(await requestOnce("GET", PATH)));
  }

  /** @param {{passkeys: boolean}} options @returns {Step} */
  function loginStep(options) {
    const content = html`<p>Enter the code of your authenticator, or a recovery code.</p><${ProofField} hasPasskeys=${options.passkeys} />`;
    return { name: "login", button: "Log in", content, send: async (form) => requestOnce("POST", "/v1/login/code", await proofIn(form)).then(done) };
  }

  /** @param {Factor} factor @returns {Step} */
  function firstStep(factor) {
    if (factor.isOn) {
      const changes = !factor.hasApp ? CHANGES_WITHOUT_APP : factor.passkeys ? CHANGES_WITH_PASSKEYS : CHANGES;
      const content = html`
        <p>Your second factor is on. Recovery codes left: ${factor.recoveryCodes}. Each change ends your logins in other browsers.</p>
        <label>Change <select name="change">${changes.map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select></label>
        <${ProofField} hasPasskeys=${factor.passkeys} />
      `;
      return { name: "change", button: "Continue", content, send: (form) => change(form, factor) };
    }
    const offersPasskey = cause === "required" && factor.passkeys !== null;
    const content = html`
      <p>${cause === "required" && "This login needs a second factor. "}With a second factor, each login takes a code from an authenticator app on your phone${offersPasskey && ", or a passkey"}.</p>
      ${offersPasskey && html`<button type="button" onClick=${() => passkeys.add(factor)}>Use a passkey instead</button>`}
      ${factor.confirmWith === "password" && html`<label>Current password <input name="password" type="password" autocomplete="current-password" required /></label>`}
    `;
    return { name: "start", button: "Set up", content, send: (form) => enrol({ password: form.get("password") ?? "" }) };
  }

  /** @param {FormData} form @param {Factor} factor */
  async function change(form, factor) {
    const proof = await proofIn(form);
    if (form.get("change") === "replace") return enrol(proof);
    if (form.get("change") === "recovery") return showCodes(await changeCredentials(`${PATH}/recovery-codes`, proof));
    await changeCredentials(`${PATH}/removal`, proof);
    notify("good", factor.passkeys ? "The authenticator app is removed. Your passkeys stay." : "Your second factor is off.");
    done();
  }

  /** @param {object} proof */
  async function enrol(proof) {
    const { secret, qrCode, ticket } = await requestOnce("POST", `${PATH}/enrolment`, proof);
    const content = html`
      <p>Scan this with your authenticator app, and enter the code that it shows.</p>
      <${QrCode} rows=${qrCode} />
      <p class="muted">Or type this key into the app: <code class="factor-secret">${secret.replace(/(.{4})(?!$)/g, "$1 ")}</code></p>
      <${CodeField} key="first" />
    `;
    setStep({ name: "scan", button: "Turn on", content, send: async (form) => showCodes(await changeCredentials(PATH, { ticket, code: form.get("code") })) });
  }

  /** @param {{recoveryCodes: string[]}} answer */
  function showCodes({ recoveryCodes }) {
    const content = html`
      <p>Your second factor is on. Keep these recovery codes apart from your phone. Together with your password, each replaces the app or the passkey once, and they are not shown again.</p>
      <ul class="recovery-codes" aria-label="Recovery codes">${recoveryCodes.map((code) => html`<li>${code}</li>`)}</ul>
    `;
    setStep({ name: "codes", button: "I have saved them", content, send: async () => done() });
  }

  /** @param {FormData} form */
  async function submit(form) {
    setWaits(true);
    setProblem("");
    try {
      await step.send(form);
    } catch (error) {
      setProblem(messageOf(error) + (error instanceof Refusal && error.isInDoubt && step.name === "scan" ? " Keep the entry in your app." : ""));
    }
    setWaits(false);
  }

  useEffect(() => void (step.name === "load" && submit(new FormData())), []);
  return { step, problem, waits, submit };
}

/** @param {{user: string, isOfPasskeys: boolean, onClose: () => void}} props */
export function SecondFactorDialog({ user, isOfPasskeys, onClose }) {
  const { step, problem, waits, submit } = useEnrolment(isOfPasskeys ? "passkeys" : "chosen", onClose);
  useLayoutEffect(() => {
    if (!waits) /** @type {HTMLElement | null} */ (document.querySelector("dialog[open] :is(input, select, [type=submit])"))?.focus();
  }, [step.name, waits]);
  return html`
    <${Dialog} title=${`${isOfPasskeys ? "Passkeys of" : "Two-factor authentication (2FA) for"} ${user}`} button=${step.button} isDisabled=${waits} problem=${problem} onSubmit=${submit} onClose=${onClose}>
      ${step.content}
    <//>
  `;
}

/**
 * Black on white in both themes, because not every app reads an inverted code.
 * @param {{rows: string[]}} props
 */
function QrCode({ rows }) {
  const size = rows.length + 2 * QUIET_ZONE;
  const dark = rows.flatMap((row, y) => [...row].map((module, x) => (module === "1" ? `M${x + QUIET_ZONE} ${y + QUIET_ZONE}h1v1h-1z` : "")));
  return html`
    <svg class="qr-code" role="img" aria-label="QR code of the key" viewBox=${`0 0 ${size} ${size}`} width=${size * MODULE_PX} height=${size * MODULE_PX} shape-rendering="crispEdges">
      <rect width=${size} height=${size} fill="#fff" /><path d=${dark.join("")} fill="#000" />
    </svg>
  `;
}
