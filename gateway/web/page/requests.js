/** Requests to the server of the page. Every 401 ends the login, whichever request gets it. */

const PAUSES_MS = [150, 300, 600, 1000, 1500, 2000, 2500, 3000, 4000, 5000, 5000, 5000];
const REPEAT_MS = 30_000;
const ANSWER_MS = 20_000; // the server answers within 10 s, also without a leader
const TRY_AGAIN = [0, 429, 502, 503, 504];
const NO_ANSWER = [0, 502, 504];
const OUTCOME_UNKNOWN = [50310004, 50310008];
const LOGINS = ["/v1/login", "/v1/login/passkey"];

/** @typedef {{status: number, value: any}} Answer */

/** A request has failed; the message is a sentence for people. Status 0: there was no answer. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} message
   * @param {number} [code]
   */
  constructor(status, message, code = 0) {
    super(message);
    this.status = status;
    this.code = code;
    /** Whether the request may have taken effect. */
    this.isInDoubt = NO_ANSWER.includes(status) || OUTCOME_UNKNOWN.includes(code);
  }
}

let login = 0;
let onLoggedOut = () => {};
/** A change of the password or of the second factor replaces the cookie, and requests under way have the old one. */
let renewal = Promise.resolve();
let renewals = 0;
let renewingPath = "";

/** @param {() => void} leave called when the server no longer accepts the login */
export function whenLoggedOut(leave) {
  onLoggedOut = leave;
}

/** @type {{ask: (method: string, path: string, body: unknown, answerMs: number) => Promise<Answer> | null} | null} */
let stream = null;

/** @param {typeof stream} next the WebSocket that carries orders while it is open */
export function sendOrdersOn(next) {
  stream = next;
}

/** End all requests under way with a 401, so that none is repeated for the next user. */
export function abandonRequests() {
  login++;
}

/** @param {unknown} error */
export function isLoggedOut(error) {
  return error instanceof Refusal && error.status === 401;
}

/** @param {unknown} error */
export function messageOf(error) {
  const text = error instanceof Error ? error.message : String(error);
  return /[.!?]$/.test(text) ? text : `${text}.`;
}

/**
 * Send a request and return the JSON of the answer, the text of a file, or null. While the exchange or
 * the server cannot take it, it is sent again, for half a minute: an order needs a `clientOrderId`.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @param {() => void} [onWait] called before the first repetition
 * @returns {Promise<any>}
 */
export async function request(method, path, body, onWait) {
  const [sender, endMs] = [login, performance.now() + REPEAT_MS];
  let isInDoubt = false;
  for (let attempt = 0; ; attempt++) {
    try {
      if (sender !== login) throw ended();
      return await requestOnce(method, path, body);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      isInDoubt ||= error.isInDoubt;
      const isTemporary = TRY_AGAIN.includes(error.status);
      if (!isTemporary || attempt === PAUSES_MS.length || performance.now() > endMs) {
        error.isInDoubt = isInDoubt && (isTemporary || error.status === 401);
        throw error;
      }
    }
    if (attempt === 0) onWait?.();
    await new Promise((resolve) => setTimeout(resolve, PAUSES_MS[attempt]));
  }
}

/**
 * The same, sent once: for what must not happen twice, and for what is asked again anyway.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @param {number} [answerMs]
 * @returns {Promise<any>}
 */
export async function requestOnce(method, path, body, answerMs = ANSWER_MS) {
  const [sender, cookie] = [login, renewals];
  const { status, value } = await send(method, path, body, answerMs);
  if (status === 401 && path !== renewingPath) await renewal;
  if (sender !== login) throw Object.assign(ended(), { isInDoubt: status < 400 || NO_ANSWER.includes(status) });
  if (status === 401 && !LOGINS.includes(path)) {
    if (cookie !== renewals) return requestOnce(method, path, body, answerMs);
    onLoggedOut();
    throw ended();
  }
  if (status >= 200 && status < 300) return value;
  const plain = status ? `The server answers with status ${status}.` : "The server does not answer.";
  throw new Refusal(status, value?.detail || plain, value?.code);
}

/**
 * Change the password or the second factor. This ends all logins of the user, and gives this browser a new one.
 * @param {string} path
 * @param {unknown} body
 */
export function changeCredentials(path, body) {
  renewingPath = path;
  const changed = requestOnce("POST", path, body);
  renewal = changed.then(() => void renewals++, () => undefined);
  return changed;
}

function ended() {
  return new Refusal(401, "The login has ended.");
}

/**
 * @param {string} method
 * @param {string} path
 * @param {unknown} body
 * @param {number} answerMs
 * @returns {Promise<Answer>}
 */
async function send(method, path, body, answerMs) {
  const overStream = await stream?.ask(method, path, body, answerMs);
  // The stream has the login with which it was opened, and the browser may have a newer one.
  if (overStream && overStream.status !== 401) return overStream;
  /** @type {RequestInit} */
  const options = { method, credentials: "same-origin", cache: "no-store", signal: AbortSignal.timeout(answerMs) };
  if (body !== undefined) {
    options.body = JSON.stringify(body);
    options.headers = { "Content-Type": "application/json" };
  }
  try {
    const answer = await fetch(path, options);
    const text = await answer.text();
    // A proxy in between may answer with HTML; the status says enough.
    const isJson = text && answer.headers.get("Content-Type")?.includes("json");
    const isFile = answer.ok && answer.headers.has("Content-Disposition");
    return { status: answer.status, value: isFile ? text : isJson ? JSON.parse(text) : null };
  } catch {
    return { status: 0, value: null };
  }
}

/** A name that no other order has: an order that is sent again with it is still one order. */
export function newName() {
  const bytes = crypto.getRandomValues(new Uint8Array(12));
  return `web-${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}
