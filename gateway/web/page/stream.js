/**
 * The WebSocket of the page. It connects again for ever, loses no order event, and carries orders.
 * During an upgrade it may reach a gateway of release 0.3, which refuses `intervalMs` and takes no orders.
 */

import { later } from "./positions.js";

const FIRST_PAUSE_MS = 200;
const LONGEST_PAUSE_MS = 5000;
const SILENT_MS = 12_000; // heartbeats come every 5 s
const MISSED_BEAT_MS = 6_000;
const TOO_OLD = 4410;
const INTERVAL_MS = 20;
const NO_ANSWER = { status: 0, value: null };

/**
 * @typedef {{symbols: string[], books: string[]}} Topics
 * @typedef {import("./requests.js").Answer} Answer
 */

export class Stream {
  /**
   * `resync` is called when earlier order events may be missing: get all orders then. `forget`
   * precedes it if the events so far may be undone, as after a restore of the exchange.
   * @param {{
   *   onMessage: (message: any) => void,
   *   onConnected: (connected: boolean) => void,
   *   resync: () => void,
   *   forget: () => void,
   * }} reader
   */
  constructor(reader) {
    this._reader = reader;
    /** @type {WebSocket | null} */
    this._socket = null;
    /** @type {Topics} */
    this._topics = { symbols: [], books: [] };
    /** The last order event that has arrived; null: none is known. @type {number | string | null} */
    this._sequence = null;
    /** @type {number | undefined} */
    this._intervalMs = INTERVAL_MS;
    /** Whether the gateway has confirmed `intervalMs` on this connection. */
    this._isRecent = false;
    /** Requests without an answer, by id. @type {Map<number, (answer: Answer) => void>} */
    this._waiting = new Map();
    this._requests = 0;
    this._pause = FIRST_PAUSE_MS;
    this._timer = 0;
    this._heardMs = 0;
    this._connect();
  }

  /**
   * Follow these instruments and no others.
   * @param {Topics} topics
   */
  follow(topics) {
    const before = this._topics;
    this._topics = topics;
    if (this._socket?.readyState !== WebSocket.OPEN) return;
    this._request("unsubscribe", before, topics);
    this._request("subscribe", topics, before);
  }

  /**
   * Send a request that enters, changes or cancels one order. Null: it must go over HTTP.
   * @param {string} method
   * @param {string} path
   * @param {unknown} order
   * @param {number} answerMs
   * @returns {Promise<Answer> | null}
   */
  ask(method, path, order, answerMs) {
    const [, orders, orderId] = path.match(/^(\/v1\/orders)(?:\/(\w+))?$/) ?? [];
    const action = orderId ? { PATCH: "replace", DELETE: "cancel" }[method] : orders && { POST: "enter" }[method];
    if (!action || !this._isRecent || this._socket?.readyState !== WebSocket.OPEN) return null;
    const id = ++this._requests;
    this._socket.send(JSON.stringify({ action, id, orderId, order }));
    return new Promise((resolve) => {
      const timer = setTimeout(() => this._lost(), answerMs);
      this._waiting.set(id, (answer) => {
        clearTimeout(timer);
        this._waiting.delete(id);
        resolve(answer);
      });
    });
  }

  /** The page runs again. If a heartbeat is missing, its values are old until a new connection has renewed them. */
  wake() {
    if (this._socket && Date.now() - this._heardMs < MISSED_BEAT_MS) return;
    this._pause = FIRST_PAUSE_MS;
    this._lost();
  }

  close() {
    clearTimeout(this._timer);
    this._isRecent = false;
    for (const answered of this._waiting.values()) answered(NO_ANSWER);
    const socket = this._socket;
    this._socket = null;
    if (!socket) return;
    socket.onopen = socket.onclose = socket.onmessage = null;
    socket.close();
  }

  /**
   * @param {string} action
   * @param {Topics} topics
   * @param {Topics} except
   */
  _request(action, topics, except) {
    const symbols = topics.symbols.filter((each) => !except.symbols.includes(each));
    const books = topics.books.filter((each) => !except.books.includes(each));
    if (symbols.length || books.length) this._socket?.send(JSON.stringify({ action, symbols, books, intervalMs: this._intervalMs }));
  }

  _connect() {
    const scheme = location.protocol === "https:" ? "wss:" : "ws:";
    const socket = new WebSocket(`${scheme}//${location.host}/v1/stream`);
    const after = this._sequence;
    let isSubscribed = false;
    this._socket = socket;
    this._heard();
    this._intervalMs = INTERVAL_MS;
    const subscribe = socket.onopen = () => {
      const orders = after === null ? {} : { after };
      socket.send(JSON.stringify({ action: "subscribe", ...this._topics, indices: true, orders, intervalMs: this._intervalMs }));
    };
    socket.onmessage = (event) => {
      this._heard();
      const message = JSON.parse(event.data);
      if (message.type === "ANSWER") {
        this._waiting.get(message.id)?.({ status: message.status, value: message.body });
      } else if (message.type === "ERROR" && this._intervalMs && message.message.includes("intervalMs")) {
        this._intervalMs = undefined;
        subscribe();
      } else if (message.type === "SUBSCRIBED" && message.orders && !isSubscribed) {
        isSubscribed = true;
        this._isRecent = "intervalMs" in message;
        if (typeof message.sequence === "string") this._sequence = later(message.sequence, this._sequence ?? 0);
        this._pause = FIRST_PAUSE_MS;
        this._reader.onConnected(true);
        if (after === null) this._reader.resync(); // only now, or an event could fall between lists and stream
      } else if (message.type === "ORDER_UPDATE" || message.type === "HEARTBEAT") {
        if (isSubscribed || message.type === "ORDER_UPDATE") this._sequence = later(this._sequence ?? 0, message.sequence);
      }
      this._reader.onMessage(message);
    };
    socket.onclose = (event) => {
      if (event.code === TOO_OLD || (after === null && !isSubscribed)) this._sequence = null;
      if (event.code === TOO_OLD) this._reader.forget();
      this._lost();
    };
  }

  _lost() {
    this.close();
    this._timer = setTimeout(() => this._connect(), this._pause * (0.75 + Math.random() / 2));
    this._pause = Math.min(2 * this._pause, LONGEST_PAUSE_MS);
    this._reader.onConnected(false);
  }

  /** A connection can be dead for minutes before the browser notices. */
  _heard() {
    this._heardMs = Date.now(); // performance.now() may stand still while the device sleeps
    clearTimeout(this._timer);
    this._timer = setTimeout(() => this._lost(), SILENT_MS);
  }
}
