/** The account's rates, and the fees that it has paid. */

import { html, useEffect } from "./vendor/preact-htm.js";
import { UNITS, priceText, toUnits } from "./numbers.js";
import { requestOnce } from "./requests.js";
import { store } from "./state.js";
import { Table } from "./table.js";

const AFTER_FAILURE_MS = 5_000;

/** @type {Record<string, string>} */
const LIQUIDITIES = {
  ADDED: "Add", ADDED_HIDDEN: "Add, hidden", ADDED_RESERVE: "Add, reserve", ADDED_AT_MIDPOINT: "Add at the midpoint",
  REMOVED: "Remove", REMOVED_AT_MIDPOINT: "Remove at the midpoint",
  AUCTION: "Auction", OPENING_AUCTION: "Opening auction", CLOSING_AUCTION: "Closing auction",
};

/**
 * @typedef {import("./state.js").Fees} Fees
 * @typedef {import("./state.js").FeeSchedule} FeeSchedule
 */

/**
 * Load the fees now, and again whenever one of the causes changes.
 * @param {unknown[]} causes
 */
export function useFreshFees(causes) {
  useEffect(() => {
    let timer = 0;
    let isWanted = true;
    const load = async () => {
      try {
        const fees = await requestOnce("GET", "/v1/fees");
        if (isWanted) store.set({ fees });
      } catch {
        if (isWanted) timer = setTimeout(() => void load(), AFTER_FAILURE_MS); // a banner shows the cause
      }
    };
    void load();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, causes);
}

/** @param {FeeSchedule | null} schedule */
function charges(schedule) {
  const rates = schedule ? [...Object.values(schedule.rates), ...Object.values(schedule.ratesBelowOne)] : [];
  return rates.some((rate) => Number(rate.perShare) || Number(rate.percentOfValue));
}

/**
 * Whether the account has paid fees, or would today or on the next day.
 * @param {Fees | null} fees
 */
export function hasFees(fees) {
  return fees !== null && (charges(fees.current) || charges(fees.next) || Number(fees.paidTotal) !== 0);
}

/**
 * A fee in 1/10,000 with all its decimals. A rebate is below 0.
 * @param {number | null} units
 */
export function feeText(units) {
  return units ? priceText(units).replace("-", "−") : "–";
}

/**
 * The fee of so many shares in one execution, in 1/10,000. It is an estimate, so floats will do.
 * @param {Fees} fees
 * @param {string} liquidity
 * @param {number} quantity
 * @param {number} value
 */
export function estimatedFee({ current }, liquidity, quantity, value) {
  const rate = (value < quantity * UNITS ? current.ratesBelowOne : current.rates)[liquidity];
  const fee = Math.round(quantity * Number(rate.perShare) * UNITS + (value * Number(rate.percentOfValue)) / 100);
  return Math.max(-value, Math.min(fee, value));
}

/** @param {import("./state.js").FeeRate} rate */
function rateText({ perShare, percentOfValue }) {
  const parts = [Number(perShare) && `${perShare} per share`, Number(percentOfValue) && `${percentOfValue} %`];
  return parts.filter(Boolean).join(" + ").replaceAll("-", "−") || "none";
}

/**
 * The heading and the cells of each column of a schedule. Prices below 1.00 have one if their rates differ.
 * @param {string} head
 * @param {FeeSchedule | null} schedule
 * @returns {[string, FeeSchedule["rates"]][]}
 */
function columnsOf(head, schedule) {
  if (!schedule) return [];
  const { rates, ratesBelowOne } = schedule;
  const differs = JSON.stringify(rates) !== JSON.stringify(ratesBelowOne);
  return differs ? [[head, rates], [`${head}, below 1.00`, ratesBelowOne]] : [[head, rates]];
}

/** @param {{fees: Fees}} props */
export function FeeRates({ fees }) {
  const { current, next } = fees;
  const columns = [...columnsOf("Today", current), ...columnsOf("Next day", next)];
  /** @param {string} liquidity */
  const cells = (liquidity) => [LIQUIDITIES[liquidity], ...columns.map(([, rates]) => rateText(rates[liquidity]))];
  /** @param {string} amount */
  const sum = (amount) => priceText(toUnits(amount)).replace("-", "−");
  return html`
    <p class="empty">
      Tier ${current.tier}${next && next.tier !== current.tier && `, from the next day ${next.tier}`}.
      Fees less rebates: ${sum(fees.paidToday)} today, ${sum(fees.paidTotal)} in all.
    </p>
    <${Table} caption="Rates; a rebate is below 0" rows=${Object.keys(LIQUIDITIES)} cells=${cells} keyOf=${(/** @type {string} */ each) => each}
      heads=${["Liquidity", ...columns.map(([head]) => `${head}#`)]} />
  `;
}
