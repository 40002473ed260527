/**
 * The service worker: it shows push messages, and says so when the gateway cannot be reached.
 * It stores nothing, so no price, order or older version of the page can come from a cache.
 */

const worker = /** @type {any} */ (self);
const OFFLINE = `<!doctype html><html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="dark light">
<title>No connection</title><script>setTimeout(() => location.reload(), 5000)</script>
<main style="font: 16px/1.5 system-ui, sans-serif; margin: 25vh auto 0; max-width: 24em; padding: 0 1.5em">
<h1 style="font-size: 1.25em">No connection to the exchange</h1>
<p>Prices and orders cannot be shown. Your open orders stay and can trade.</p>
<p>This page tries again every five seconds.</p></main></html>`;

worker.addEventListener("install", (/** @type {any} */ event) => {
  // Where the browser can, the page's own requests do not wait for this worker.
  void event.addRoutes?.({ condition: { urlPattern: { pathname: "/v1/*" } }, source: "network" }).catch(() => null);
  void worker.skipWaiting();
});

worker.addEventListener("fetch", (/** @type {any} */ event) => {
  if (event.request.mode !== "navigate" || new URL(event.request.url).pathname !== "/") return;
  const headers = { "Content-Type": "text/html" };
  const offline = () => new Response(OFFLINE, { status: 503, headers });
  // A proxy answers 502, 503, 504 or a code of its own while the gateway is away.
  event.respondWith(fetch(event.request).then((answer) => (answer.status < 500 ? answer : offline()), offline));
});

worker.addEventListener("push", (/** @type {any} */ event) => {
  const { id, title, message, timestamp } = event.data.json();
  // A message that is sent again has the same id, and takes the place of the first.
  const options = { body: message, tag: id, timestamp: Date.parse(timestamp), icon: "icon-192.png" };
  event.waitUntil(worker.registration.showNotification(title, options));
});

worker.addEventListener("notificationclick", (/** @type {any} */ event) => {
  event.notification.close();
  event.waitUntil(showPage());
});

async function showPage() {
  /** @type {any[]} */
  const windows = await worker.clients.matchAll({ type: "window", includeUncontrolled: true });
  const page = windows.find((each) => new URL(each.url).pathname === "/");
  await (page ? page.focus() : worker.clients.openWindow("/"));
}
