/** HTTP requests to the gateway that serves the page. */

const PAUSES_MS = [150, 300, 600, 1000, 1500, 2000, 2500, 3000, 4000, 5000, 5000, 5000];

/** The gateway refuses a request; the message is a sentence for people. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Send a request and return the JSON of the answer, null without any. While neither exchange nor
 * gateway answers, it is sent again, for half a minute: an order needs a `clientOrderId` for this.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @param {() => void} [onWait] called before the first repetition
 * @returns {Promise<any>}
 */
export async function request(method, path, body, onWait) {
  for (const [attempt, pause] of [...PAUSES_MS, null].entries()) {
    const answer = await send(method, path, body).catch(() => null);
    if (answer && answer.status !== 503 && answer.status !== 502) return await read(answer);
    if (pause === null) {
      if (answer) return await read(answer);
      throw new Refusal(0, "The gateway does not answer. Check the network, then try again.");
    }
    if (attempt === 0) onWait?.();
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

/**
 * The same, sent once: for what must not happen twice.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @returns {Promise<any>}
 */
export async function requestOnce(method, path, body) {
  const answer = await send(method, path, body).catch(() => null);
  if (answer) return await read(answer);
  throw new Refusal(0, "The server does not answer. Check the network.");
}

/**
 * @param {string} method
 * @param {string} path
 * @param {unknown} body
 */
function send(method, path, body) {
  /** @type {RequestInit} */
  const options = { method, credentials: "same-origin", cache: "no-store" };
  if (body !== undefined) {
    options.body = JSON.stringify(body);
    options.headers = { "Content-Type": "application/json" };
  }
  return fetch(path, options);
}

/** @param {Response} answer */
async function read(answer) {
  const text = await answer.text();
  /** @type {any} */
  let value = null;
  try {
    value = text ? JSON.parse(text) : null;
  } catch {
    // A proxy in between may answer with HTML; the status says enough.
  }
  if (answer.ok) return value;
  throw new Refusal(answer.status, value?.detail || `The gateway answers ${answer.status}.`);
}

/** Whether the login has ended. */
export async function isLoggedOut() {
  const answer = await send("GET", "/v1/me", undefined).catch(() => null);
  return answer?.status === 401;
}

/** A name that no other order has: an order that is sent again with it is still one order. */
export function newName() {
  const bytes = crypto.getRandomValues(new Uint8Array(12));
  return `web-${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}
