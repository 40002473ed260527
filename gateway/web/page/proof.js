/** What a person shows as a second factor: a code, or the answer of a passkey. */

import { html } from "./vendor/preact-htm.js";
import { requestOnce } from "./requests.js";

const FROM_BROWSER = new Map([
  ["NotAllowedError", "No passkey was used: the request was canceled or took too long, or this device has none for this page."],
  ["InvalidStateError", "This device or password manager has a passkey of yours already."],
  ["ConstraintError", "This device cannot store a passkey, or has no PIN or screen lock."],
]);

/** @param {{hint?: string}} props with a hint, the code is optional */
export function CodeField({ hint }) {
  return html`
    <label>Code <input name="code" autocomplete="one-time-code" autocapitalize="none" spellcheck=${false} maxlength="64"
      required=${!hint} placeholder=${hint ?? ""} /></label>
  `;
}

/** @param {{hasPasskeys: unknown}} props */
export function ProofField({ hasPasskeys }) {
  return html`<${CodeField} hint=${hasPasskeys ? "leave it empty to use a passkey" : ""} />`;
}

/**
 * The part of a request that a form's ProofField gives, if it has one.
 * @param {FormData} form
 */
export async function proofIn(form) {
  const code = form.get("code");
  return code === "" ? { passkey: await assertion("/v1/passkeys/challenge") } : { code: code ?? "" };
}

/**
 * Have a passkey sign a new challenge.
 * @param {string} path the route that gives the challenge
 */
export async function assertion(path) {
  const options = await requestOnce("POST", path, {});
  const publicKey = { ...options, challenge: bytesOf(options.challenge), allowCredentials: withBytes(options.allowCredentials) };
  return answerOf(() => navigator.credentials.get({ publicKey }), ["clientDataJSON", "authenticatorData", "signature", "userHandle"]);
}

/**
 * Have the browser make a passkey.
 * @param {any} options the answer of /v1/passkeys/enrolment
 */
export function attestation(options) {
  const user = { ...options.user, id: bytesOf(options.user.id) };
  const publicKey = { ...options, user, challenge: bytesOf(options.challenge), excludeCredentials: withBytes(options.excludeCredentials) };
  return answerOf(() => navigator.credentials.create({ publicKey }), ["clientDataJSON", "attestationObject"]);
}

/**
 * Older browsers have no toJSON(), so this makes the JSON form itself.
 * @param {() => Promise<any>} ask
 * @param {string[]} parts
 */
async function answerOf(ask, parts) {
  if (!window.PublicKeyCredential) throw new Error("This browser has no passkeys.");
  const credential = await ask().catch((error) => Promise.reject(new Error(FROM_BROWSER.get(error.name) ?? error.message)));
  const id = textOf(credential.rawId);
  return { id, rawId: id, type: "public-key", response: Object.fromEntries(parts.map((part) => [part, textOf(credential.response[part] ?? [])])) };
}

/** @param {{id: string}[]} [credentials] */
function withBytes(credentials = []) {
  return credentials.map((each) => ({ ...each, id: bytesOf(each.id) }));
}

/** @param {string} text in base64url */
function bytesOf(text) {
  return Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (letter) => letter.charCodeAt(0));
}

/** @param {ArrayBuffer} bytes */
function textOf(bytes) {
  return btoa(String.fromCharCode(...new Uint8Array(bytes))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
