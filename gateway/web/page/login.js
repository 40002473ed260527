/** The forms for the login and for a new password, and the logout. */

import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact-htm.js";
import { Dialog } from "./dialog.js";
import { notify } from "./notices.js";
import { CodeField, ProofField, assertion, proofIn } from "./proof.js";
import { Refusal, changeCredentials, messageOf, requestOnce } from "./requests.js";
import { SecondFactorDialog, useEnrolment, useSecondFactor } from "./second-factor.js";

const ICON = new URL("icon.svg", import.meta.url).href;
/** The page's title is web.app_name, until an instrument is put before it. */
export const APP_NAME = document.title;
export const PASSWORD_RULE = "A password has 8 to 128 characters, and must not be easy to guess.";
const WRONG_PASSWORD = 40110001;
export const LOGIN_ENDED = "Your login has ended. Log in again.";
const PROVIDER_ROUTE = "/v1/login/provider";
const FROM_PROVIDER = new Map([
  ["refused", "The login through the provider has failed. Try again, or ask an operator whether your user is linked."],
  ["unavailable", "The provider cannot be reached. Try again later."],
]);

/** Why the provider has sent the browser back without a login. It is shown once. */
let providerProblem = FROM_PROVIDER.get(new URLSearchParams(location.search).get("login") ?? "") ?? "";
if (providerProblem) history.replaceState(null, "", location.pathname + location.hash);

/**
 * @param {{title: string, reason: string, logIn: (user: string, password: string, code: string) => Promise<void>,
 *   resume: () => Promise<void>, userLabel?: string, canReset?: boolean, children?: any}} props `reason` says why the form appears
 */
export function LoginForm({ title, reason, logIn, resume, userLabel = "User", canReset = false, children }) {
  const [problem, setProblem] = useState(reason || providerProblem);
  const [{ provider, passkeys }, setOptions] = useState({ provider: /** @type {string | null} */ (null), passkeys: false });
  const [hasPassword, setHasPassword] = useState(false);
  const [waits, setWaits] = useState(false);
  const first = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => first.current?.focus(), []);
  useEffect(() => {
    providerProblem = "";
    requestOnce("GET", "/v1/login/options").then(setOptions, () => {});
  }, []);

  /** @param {() => Promise<void>} send @param {string} refused the text for a wrong password */
  const attempt = async (send, refused = "") => {
    setWaits(true);
    setProblem("");
    await send().catch((error) => setProblem((error.code === WRONG_PASSWORD && refused) || messageOf(error)));
    setWaits(false);
  };

  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
    const remedy = canReset ? "use “Forgot password?” below" : "ask an operator for a new password";
    const advice = form.get("code") ? "A code works once, and after five wrong ones you must wait."
      : passkeys ? `If you have a passkey, log in with that, or else ${remedy}` : `Try again, or ${remedy}`;
    const refused = messageOf(`${canReset ? "Email" : "User name"}, password or code is wrong. ${advice}`);
    void attempt(() => logIn(String(form.get("user")).trim(), String(form.get("password")), String(form.get("code"))), refused);
  };

  /** With a password the passkey is the second factor. @param {MouseEvent} event */
  const withPasskey = (event) => attempt(async () => {
    const form = new FormData(/** @type {HTMLButtonElement} */ (event.target).form ?? undefined);
    const [user, password] = [String(form.get("user")).trim(), form.get("password")];
    const passkey = await assertion("/v1/login/challenge");
    await (hasPassword ? requestOnce("POST", "/v1/login", { user, password, passkey }) : requestOnce("POST", "/v1/login/passkey", { passkey }));
    await resume();
  });

  return html`
    <main class="login">
      <form onSubmit=${submit}>
        <h1><img src=${ICON} alt="" width="22" height="22" /> ${title}</h1>
        <label>${userLabel} <input ref=${first} name="user" autocomplete="username" autocapitalize="none" spellcheck=${false} required /></label>
        <label>Password <input name="password" type="password" autocomplete="current-password" required
          onInput=${(/** @type {any} */ event) => setHasPassword(event.target.value !== "")} /></label>
        <${CodeField} hint="only if you use 2FA" />
        <p class="problem" role="alert">${problem}</p>
        <button type="submit" class="primary" disabled=${waits}>${waits ? "Logging in …" : "Log in"}</button>
        ${passkeys && html`<button type="button" disabled=${waits} onClick=${withPasskey}>Log in with ${hasPassword ? "password and passkey" : "a passkey"}</button>`}
        ${provider && html`<a class="provider" href=${PROVIDER_ROUTE}>Log in with ${provider}</a>`}
        ${children}
      </form>
    </main>
  `;
}

/**
 * A login that lacks its second factor: the user sets one up, or sends a code after the provider's login.
 * @param {{title: string, user: {user: string, pending?: string}, resume: () => Promise<void>, logOut: () => void}} props
 */
export function PendingLogin({ title, user, resume, logOut }) {
  const { step, problem, waits, submit } = useEnrolment(user.pending === "code" ? "login" : "required", resume);
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => /** @type {HTMLElement | null | undefined} */ (form.current?.querySelector("input"))?.focus(), [step.name]);
  /** @param {SubmitEvent} event */
  const onSubmit = (event) => {
    event.preventDefault();
    submit(new FormData(/** @type {HTMLFormElement} */ (event.target)));
  };
  return html`
    <main class="login">
      <form ref=${form} class="second-factor" onSubmit=${onSubmit}>
        <h1><img src=${ICON} alt="" width="22" height="22" /> ${title}: ${user.user}</h1>
        ${step.content}
        <p class="problem" role="alert">${problem}</p>
        <button type="submit" class="primary" disabled=${waits}>${step.button}</button>
        <button type="button" class="quiet" onClick=${logOut}>Log out</button>
      </form>
    </main>
  `;
}

/** End the login at the server. Returns a text for the login form; "" if it has ended. */
export async function endLogin() {
  try {
    await requestOnce("POST", "/v1/logout", {});
    return "";
  } catch (error) {
    return error instanceof Refusal && error.status === 503
      ? "This browser is logged out, but the exchange could not record it. A copy of the login stays valid until it expires or you change your password."
      : `The logout has failed, so this browser may still be logged in. ${messageOf(error)}`;
  }
}

/** @param {{user: string, logOut: () => void}} props */
export function UserButtons({ user, logOut }) {
  const [shown, setShown] = useState("");
  const close = () => setShown("");
  return html`
    <button type="button" class="quiet user" onClick=${() => setShown("password")} title="Change password or 2FA" aria-label=${`${user}: change password or second factor`}>
      <svg viewBox="0 0 16 16" width="14" height="14" aria-hidden="true"><circle cx="8" cy="5" r="3" /><path d="M2 15a6 5 0 0 1 12 0" /></svg>
      <span class="wide">${user}</span>
    </button>
    <button type="button" class="quiet" onClick=${logOut}>Log out</button>
    ${shown === "password" && html`<${PasswordDialog} user=${user} onClose=${close} onOpen=${setShown} />`}
    ${["factor", "passkeys"].includes(shown) && html`<${SecondFactorDialog} user=${user} isOfPasskeys=${shown === "passkeys"} onClose=${close} />`}
  `;
}

/** @param {{user: string, onClose: () => void, onOpen: (dialog: string) => void}} props */
function PasswordDialog({ user, onClose, onOpen }) {
  const factor = useSecondFactor();
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);

  /** @param {FormData} form */
  const submit = async (form) => {
    const [old, wanted, again] = ["old", "new", "again"].map((name) => String(form.get(name)));
    if (wanted !== again) return setProblem("The two new passwords differ.");
    setWaits(true);
    setProblem("");
    try {
      await changeCredentials("/v1/password", { password: old, newPassword: wanted, ...await proofIn(form) });
      notify("good", "Your password is changed, and your other logins have ended.");
      onClose();
    } catch (error) {
      const doubt = error instanceof Refusal && error.isInDoubt ? " The password may have changed." : "";
      setProblem(messageOf(error) + doubt);
      setWaits(false);
    }
  };

  return html`
    <${Dialog} title=${`Change the password of ${user}`} button=${waits ? "Sending …" : "Change password"}
      isDisabled=${waits} problem=${problem} onSubmit=${submit} onClose=${onClose}>
      <p class="muted">${PASSWORD_RULE} The change ends your logins in all other browsers.</p>
      <label>Current password <input name="old" type="password" autocomplete="current-password" required /></label>
      <label>New password <input name="new" type="password" autocomplete="new-password" required /></label>
      <label>New password again <input name="again" type="password" autocomplete="new-password" required /></label>
      ${factor?.isOn && html`<${ProofField} hasPasskeys=${factor.passkeys} />`}
      <input hidden autocomplete="username" value=${user} />
      <p class="factor-state">
        <span>${factor && (factor.isOn ? `Your second factor is on. Recovery codes left: ${factor.recoveryCodes}.` : "2FA is off.")}</span>
        <button type="button" onClick=${() => onOpen("factor")}>Set up or change 2FA …</button>
      </p>
      ${factor && factor.passkeys !== null && html`
        <p class="factor-state">
          <span>${factor.passkeys ? `Passkeys: ${factor.passkeys}.` : "A passkey logs you in without a password."}</span>
          <button type="button" onClick=${() => onOpen("passkeys")}>Passkeys …</button>
        </p>
      `}
    <//>
  `;
}
