/** This browser as an installed app, and as a destination of push messages. */

import { requestOnce } from "./requests.js";
import { saveTexts, savedTexts } from "./saved.js";

const DESTINATIONS = "/v1/notifications/destinations";
/** The user, the destination and the endpoint of this browser's subscription. */
const SAVED = "push";

export function startApp() {
  if (document.querySelector("link[rel=manifest]")) startWorker().catch(() => null); // the page works without it
}

async function startWorker() {
  await navigator.serviceWorker.register("/service-worker.js");
  return navigator.serviceWorker.ready;
}

async function subscription() {
  return (await navigator.serviceWorker?.getRegistration())?.pushManager?.getSubscription();
}

/** The id of the destination that is this browser, or "". */
export function ownDestination() {
  return savedTexts(SAVED)?.[1] ?? "";
}

/** Why this browser cannot get push messages, or "". */
export function pushProblem() {
  if (!isSecureContext) return "A browser accepts notifications only from a page with HTTPS.";
  if (!("PushManager" in self)) return "This browser has no push messages. On an iPhone or iPad, add the page to the Home Screen and open it there.";
  return "";
}

/**
 * Make this browser a destination. Call it from a click: browsers ask for the permission only then.
 * @param {string} user
 * @param {string} key the exchange's `pushKey`
 * @param {unknown[]} topics
 */
export async function startPush(user, key, topics) {
  if (pushProblem()) throw new Error(pushProblem());
  if (await Notification.requestPermission() !== "granted") throw new Error("Notifications are blocked. Allow them in the browser's settings for this site");
  await stopPush(); // a subscription may be of another user, or of another key
  const made = await (await startWorker()).pushManager.subscribe({ userVisibleOnly: true, applicationServerKey: key })
    .catch((error) => Promise.reject(new Error(`The browser cannot reach its push service: ${error.message}`)));
  const { endpoint, keys } = made.toJSON();
  try {
    const added = await requestOnce("POST", DESTINATIONS, { channel: "PUSH", address: endpoint, keys, topics });
    saveTexts(SAVED, [user, added.destinationId, made.endpoint]);
    return added;
  } catch (error) {
    await made.unsubscribe();
    throw error;
  }
}

/** End this browser's subscription. If its destination cannot be deleted, the exchange pauses it at the next message. */
export async function stopPush() {
  const destination = ownDestination();
  saveTexts(SAVED, []);
  const deleted = destination && requestOnce("DELETE", `${DESTINATIONS}/${destination}`).catch(() => null);
  await Promise.all([deleted, subscription().then((found) => found?.unsubscribe())]);
}

/**
 * After a login. The next user of a browser must not read the notifications of the one before.
 * Browsers also end or replace subscriptions on their own, which the user must learn.
 * @param {string} user
 * @returns {Promise<boolean>} whether the user's subscription has ended
 */
export async function checkPush(user) {
  const [owner, destination, endpoint] = savedTexts(SAVED) ?? [];
  if (!destination) return false;
  if (owner === user && (await subscription())?.endpoint === endpoint) return false;
  await stopPush();
  return owner === user;
}
