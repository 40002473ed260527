/** Lines that are computed from candles. A value is null where the candles do not determine it. */

import { clockText } from "./zones.js";

/**
 * @typedef {import("./candle-chart.js").Candle} Candle
 * @typedef {{name: string, text: string, colour: string, isIntraday?: boolean,
 *   of: (candles: Candle[], zone: string) => (number | null)[]}} Indicator
 */

/** `colour` is a variable of page.css. @type {Indicator[]} */
export const INDICATORS = [
  { name: "MA 20", text: "mean of 20 closes", colour: "--series-1", of: (candles) => movingAverage(candles, 20) },
  { name: "MA 50", text: "mean of 50 closes", colour: "--series-2", of: (candles) => movingAverage(candles, 50) },
  { name: "EMA 9", text: "exponential mean", colour: "--series-3", of: (candles) => exponentialAverage(candles, 9) },
  { name: "VWAP", text: "of the day so far", colour: "--series-4", isIntraday: true, of: dayVwap },
];

/**
 * @param {Candle[]} candles
 * @param {number} count
 */
export function movingAverage(candles, count) {
  let sum = 0;
  return candles.map(({ close }, at) => {
    sum += close - (candles[at - count]?.close ?? 0);
    return at + 1 < count ? null : sum / count;
  });
}

/**
 * It starts at the mean of the first closes. Each later close has the weight 2 / (count + 1).
 * @param {Candle[]} candles
 * @param {number} count
 */
export function exponentialAverage(candles, count) {
  let mean = 0;
  return candles.map(({ close }, at) => {
    mean += at < count ? close / count : ((close - mean) * 2) / (count + 1);
    return at + 1 < count ? null : mean;
  });
}

/**
 * The average price of all shares since midnight in the exchange's zone. The candles must start with
 * the first one of a day.
 * @param {Candle[]} candles
 * @param {string} zone
 */
export function dayVwap(candles, zone) {
  let [date, value, shares] = ["", 0, 0];
  return candles.map(({ time, vwap, volume }) => {
    const own = clockText(time * 1000, zone).slice(0, 10);
    if (own !== date) [date, value, shares] = [own, 0, 0];
    value += vwap * volume;
    shares += volume;
    return shares ? value / shares : null;
  });
}
