/** Cash and positions of the account. */

import { toAverage, toUnits } from "./numbers.js";
import { requestOnce } from "./requests.js";
import { store } from "./state.js";

const REFRESH_MS = 15_000;
const AFTER_CHANGE_MS = 300;
export const AFTER_TRADES_MS = 3_000;
const AFTER_FAILURE_MS = 2_000;

let timer = 0;
let dueMs = Infinity;
let loads = 0;
let shown = 0;

/** Load the portfolio soon, however many further changes follow. */
export function refreshPortfolio(delayMs = AFTER_CHANGE_MS) {
  if (performance.now() + delayMs >= dueMs) return;
  clearTimeout(timer);
  dueMs = performance.now() + delayMs;
  timer = setTimeout(() => void load(), delayMs);
}

async function load() {
  dueMs = Infinity;
  if (!store.state.user) return;
  const number = ++loads;
  try {
    const found = await requestOnce("GET", `/v1/portfolio${store.state.status?.missingPartitions?.length ? "?partial=true" : ""}`);
    if (number < shown) return; // a newer answer has overtaken this one
    shown = number;
    const holdings = found.holdings.map((/** @type {any} */ each) => ({
      symbol: each.symbol, quantity: each.quantity, avgPrice: toAverage(each.avgPrice) ?? 0,
      mark: toUnits(each.markPrice) ?? 0,
    }));
    store.set({ portfolio: {
      cash: toUnits(found.cashBalance) ?? 0,
      totalValue: toUnits(found.totalValue) ?? 0,
      dayPnL: toUnits(found.dayPnL) ?? 0,
      buyingPower: toUnits(found.buyingPower),
      call: found.call?.message ?? null,
      withheld: found.withheld.map((/** @type {any} */ each) => each.message),
      holdings,
      isPartial: Boolean(found.incomplete),
    } });
    refreshPortfolio(found.incomplete ? AFTER_FAILURE_MS : REFRESH_MS);
  } catch {
    refreshPortfolio(AFTER_FAILURE_MS); // a banner shows the cause
  }
}

/**
 * The last prices of the holdings. When they change, the exchange may have new marks.
 * @param {import("./state.js").State} state
 */
export function heldPrices({ portfolio, quotes }) {
  return (portfolio?.holdings ?? []).map(({ symbol }) => quotes[symbol]?.last).join();
}
