/** The forms of a person who is not logged in: sign-up, password reset, and the links of their mails. */

import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact-htm.js";
import { APP_NAME, LoginForm, PASSWORD_RULE } from "./login.js";
import { notify } from "./notices.js";
import { ProofField, assertion } from "./proof.js";
import { Refusal, messageOf, request, requestOnce } from "./requests.js";
import { logIn, logOut, resume } from "./session.js";
import { store } from "./state.js";
import { Store, useStore } from "./store.js";

const ICON = new URL("icon.svg", import.meta.url).href;
const LINK = /^#(confirm|reset|invitation)=([\w.-]*)/;
const LINK_ENDED = 41010001;

/**
 * @typedef {{mode: string, cash: string | null, needsKyc: boolean, kycUrl: string | null, mailDomains: string[]}} Options
 */

/** `form` is "login", "signup", "forgotten", "confirm" or "reset". `secret` is the token or the code of a link. */
const entrance = new Store({ form: "login", secret: "", options: /** @type {Options | null} */ (null) });

/** @param {string} form */
const show = (form, secret = "") => entrance.set({ form, secret });

/**
 * A token leaves the address bar at once, so that neither the history nor a shared URL has it.
 * @param {string} url
 */
function takeLink(url) {
  const [, kind, secret] = LINK.exec(new URL(url).hash) ?? [];
  if (!kind) return;
  history.replaceState(null, "", location.pathname);
  show(kind === "invitation" ? "signup" : kind, secret);
}
takeLink(location.href);
addEventListener("hashchange", (event) => takeLink(event.newURL));

function useOptions() {
  useEffect(() => void request("GET", "/v1/signup").then((options) => entrance.set({ options }), () => {}), []);
  return useStore(entrance, (state) => state.options);
}

/** Whether the link of a mail is open. It is shown even if somebody is logged in to this browser. */
export function useHasLink() {
  return useStore(entrance, (state) => state.form === "confirm" || state.form === "reset");
}

/** @param {{reason: string, hint: string}} props why the login form appears; the hint outlasts a wrong password */
export function Entrance({ reason, hint }) {
  const [form, secret] = [useStore(entrance, (state) => state.form), useStore(entrance, (state) => state.secret)];
  const options = useOptions();
  if (store.state.user) return html`<${LoggedIn} user=${store.state.user.user} />`;
  if (form === "confirm") return html`<${Confirm} key=${secret} token=${secret} options=${options} />`;
  if (form === "reset") return html`<${Reset} key=${secret} token=${secret} />`;
  if (form === "forgotten") return html`<${Forgotten} />`;
  const takesSignups = options?.mode === "open" || options?.mode === "invitation";
  if (form === "signup" && options?.mode !== "off") return html`<${Signup} key=${secret} code=${secret} options=${options} />`;
  const isOn = options !== null && options.mode !== "off";
  return html`
    <${LoginForm} title=${APP_NAME} canReset=${isOn} reason=${reason} logIn=${logIn} resume=${resume} userLabel=${isOn ? "Email or user" : "User"}>
      ${hint && html`<p role="status">${hint}</p>`}
      ${isOn && html`
        <p class="other-forms">
          <button type="button" class="quiet" onClick=${() => show("forgotten")}>Forgot password?</button>
          ${takesSignups && html`<button type="button" onClick=${() => show("signup")}>Sign up</button>`}
        </p>
      `}
    <//>
  `;
}

/** @param {unknown} error */
function sentenceOf(error) {
  const text = messageOf(error);
  return text[0].toUpperCase() + text.slice(1);
}

/**
 * The frame of all forms here. Without a `button` it only shows its content.
 * @param {{title: string, button?: string, problem?: string, send?: (form: FormData) => Promise<void>, children: any}} props
 */
function Form({ title, button, problem: given = "", send, children }) {
  const [problem, setProblem] = useState("");
  const [waits, setWaits] = useState(false);
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  useLayoutEffect(() => /** @type {HTMLElement | null | undefined} */ (form.current?.querySelector("input:not([readonly]), button"))?.focus(), [button]);

  /** @param {SubmitEvent} event */
  const submit = async (event) => {
    event.preventDefault();
    setWaits(true);
    setProblem("");
    await send?.(new FormData(/** @type {HTMLFormElement} */ (event.target))).catch((error) => setProblem(sentenceOf(error)));
    setWaits(false);
  };

  return html`
    <main class="login signup">
      <form ref=${form} onSubmit=${submit}>
        <h1><img src=${ICON} alt="" width="22" height="22" /> ${title}</h1>
        ${children}
        <p class="problem" role="alert">${problem || given}</p>
        ${button && html`<button type="submit" class="primary" disabled=${waits}>${waits ? "Sending …" : button}</button>`}
        <button type="button" class="quiet" onClick=${() => show("login")}>${store.state.user ? "Back" : "Back to the login"}</button>
      </form>
    </main>
  `;
}

/** @param {{user: string}} props */
function LoggedIn({ user }) {
  return html`
    <${Form} title="You are logged in" button="Log out and continue" send=${logOut}>
      <p>This browser is logged in as ${user}. Log out to use the link.</p>
    <//>
  `;
}

/**
 * A form that asks for a mail, and then says where to look.
 * @param {{title: string, path: string, sentText: (email: string) => string, children: any, more?: (typed: Record<string, unknown>) => any}} props
 */
function MailForm({ title, path, sentText, children, more }) {
  const [sent, setSent] = useState(/** @type {{email: string, linkMinutes: number} | null} */ (null));
  const typed = useRef(/** @type {Record<string, unknown>} */ ({})); // for "Ask again"
  /** @param {FormData} form */
  const send = async (form) => {
    const fields = Object.fromEntries(form);
    typed.current = fields;
    setSent({ email: String(fields.email), ...(await requestOnce("POST", path, fields)) });
  };
  return sent ? html`
    <${Form} key="sent" title="Check your mail">
      <p role="status">${sentText(sent.email)} A link is valid for ${sent.linkMinutes} ${sent.linkMinutes > 1 ? "minutes" : "minute"}.</p>
      <p class="muted">If no mail arrives, look in the spam folder, or check the address.</p>
      <button type="button" onClick=${() => setSent(null)}>Ask again</button>
    <//>
  ` : html`
    <${Form} title=${title} button="Send the link" send=${send}>
      ${children}
      <label>Email <input name="email" type="email" defaultValue=${typed.current.email} autocomplete="email" autocapitalize="none" maxlength="254" required /></label>
      ${more?.(typed.current)}
    <//>
  `;
}

/** @param {{code: string, options: Options | null}} props */
function Signup({ code, options }) {
  const isNeeded = options?.mode === "invitation";
  const domains = options?.mailDomains.length ? ` Use your address at ${options.mailDomains.join(" or ")}.` : "";
  /** @param {Record<string, unknown>} typed */
  const invitation = (typed) => html`
    <label>Invitation or team code${isNeeded ? "" : " (optional)"}
      <input name="invitation" defaultValue=${typed.invitation ?? code} autocomplete="off" autocapitalize="none" spellcheck=${false} maxlength="64" required=${isNeeded} />
    </label>
  `;
  return html`
    <${MailForm} title="Sign up" path="/v1/signup" more=${invitation} sentText=${(/** @type {string} */ email) => `A mail with the next step is on its way to ${email}.`}>
      <p class="muted">You get a link by mail, with which you choose your password.${domains}</p>
    <//>
  `;
}

function Forgotten() {
  return html`
    <${MailForm} title="Reset your password" path="/v1/password-reset" sentText=${(/** @type {string} */ email) => `If ${email} has an account, a link is on its way.`}>
      <p class="muted">Enter the address with which you have signed up.</p>
    <//>
  `;
}

/**
 * What a link is for, or why it is not valid.
 * @param {string} path
 * @param {string} token
 * @returns {[any, string]}
 */
function useLink(path, token) {
  const [found, setFound] = useState(/** @type {[any, string]} */ ([null, ""]));
  useEffect(() => {
    request("POST", `${path}/link`, { token }).then((link) => setFound([link, ""]), (error) => setFound([null, sentenceOf(error)]));
  }, []);
  return found;
}

/** @param {{email: string}} props */
function PasswordFields({ email }) {
  return html`
    <label>Email <input name="email" autocomplete="username" value=${email} readonly /></label>
    <label>New password <input name="password" type="password" autocomplete="new-password" minlength="8" maxlength="128" required /></label>
    <label>New password again <input name="again" type="password" autocomplete="new-password" required /></label>
    <p class="muted">${PASSWORD_RULE}</p>
  `;
}

/** @param {FormData} form */
function passwordIn(form) {
  if (form.get("password") !== form.get("again")) throw new Error("The two passwords differ.");
  return form.get("password");
}

/** @param {{title: string, problem: string, again: string}} props `again` is the form that asks for a new link */
function NoLink({ title, problem, again }) {
  return html`
    <${Form} title=${title} problem=${problem} button=${problem && "Ask for a new link"} send=${async () => show(again)}>
      ${!problem && html`<p class="muted">Checking the link …</p>`}
    <//>
  `;
}

/** @param {{token: string, options: Options | null}} props */
function Confirm({ token, options }) {
  const [link, problem] = useLink("/v1/signup", token);
  /** The request is repeated while the exchange is away, and makes one account. @param {FormData} form */
  const send = async (form) => {
    const password = passwordIn(form);
    await request("POST", "/v1/signup/confirm", { token, password });
    await resume();
    show("login");
    notify("good", link.team ? `Welcome to team ${link.team}.` : "Welcome. Your account is open.");
  };
  if (!link) return html`<${NoLink} title="Finish your sign-up" problem=${problem} again="signup" />`;
  const cash = Number(options?.cash) ? ` It starts with ${options?.cash?.replace(/\B(?=(\d{3})+\.)/g, ",")} in cash.` : "";
  const kyc = options?.needsKyc ? " You can trade once your identity is verified." : "";
  return html`
    <${Form} title="Finish your sign-up" button=${link.team ? "Join the team" : "Open the account"} send=${send}>
      <p>${link.team ? `Choose a password to join team ${link.team}.` : `Choose a password to open your account.${cash}${kyc}`}</p>
      <${PasswordFields} email=${link.email} />
    <//>
  `;
}

/** @param {{token: string}} props */
function Reset({ token }) {
  const [link, problem] = useLink("/v1/password-reset", token);
  /** @param {FormData} form */
  const send = async (form) => {
    const password = passwordIn(form);
    const code = form.get("code");
    const proof = code === "" ? { passkey: await assertion("/v1/login/challenge") } : { code: code ?? "" };
    try {
      await requestOnce("POST", "/v1/password-reset/confirm", { token, password, ...proof });
    } catch (error) {
      if (!(error instanceof Refusal && (error.isInDoubt || error.code === LINK_ENDED))) throw error;
      throw new Error(`${sentenceOf(error)} If you have sent this form, try to log in with the new password.`);
    }
    show("login");
    notify("good", "Your password is changed, and all your logins have ended. Log in again.");
  };
  if (!link) return html`<${NoLink} title="Reset your password" problem=${problem} again="forgotten" />`;
  return html`
    <${Form} title="Reset your password" button="Set the password" send=${send}>
      <${PasswordFields} email=${link.email} />
      ${link.needsFactor && html`<${ProofField} hasPasskeys=${link.hasPasskeys} />`}
    <//>
  `;
}

/** The way to the KYC provider, below the banner of an account that is not verified. */
export function VerificationLink() {
  const isDue = useStore(store, (state) => ["SUBMITTED", "ACTION_REQUIRED"].includes(state.status?.verification ?? ""));
  return isDue && html`<${ProviderLink} />`;
}

function ProviderLink() {
  const url = useOptions()?.kycUrl?.replaceAll("{account}", encodeURIComponent(store.state.user?.account ?? ""));
  return url && html`<p class="banner plain"><a href=${url} target="_blank" rel="noopener noreferrer">Verify your identity</a> at our provider. This page shows the result when it arrives.</p>`;
}
