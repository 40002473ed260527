/**
 * Numbers as people type them: 1,234.50 and 1.234,50, 94,99 and 1 000. A text that may mean two
 * numbers is refused. The pages show and send the result, never the text.
 */

import { toUnits } from "./numbers.js";

/**
 * `value` is null exactly if there is a `problem`, which continues a sentence after the name of the
 * field.
 * @typedef {{value: number | null, problem: string}} Typed
 */

const GROUPED = /^[1-9]\d{0,2}([,. '’])\d{3}(?:\1\d{3})*$/;

/**
 * A price above 0, in 1/10,000. Prices have up to four decimals, so 1.234 is not 1,234.
 * @param {string} text
 * @returns {Typed}
 */
export function typedPrice(text) {
  const found = read(text.replace(/^\s*\$/, ""), ".", "94.99");
  if (found.value !== null && found.value <= 0) return refused("must be above 0");
  return found;
}

/**
 * A distance between prices in 1/10,000. It may be 0 or negative.
 * @param {string} text
 * @returns {Typed}
 */
export function typedOffset(text) {
  return read(text, ".", "-0.05");
}

/**
 * An amount of money in 1/10,000. It may be negative.
 * @param {string} text
 * @returns {Typed}
 */
export function typedAmount(text) {
  return read(text.replace(/^(\s*[-−+]?)\$/, "$1"), ",", "250,000.00");
}

/**
 * A whole number from 0 on.
 * @param {string} text
 * @returns {Typed}
 */
export function typedCount(text) {
  const found = read(text, ",", "1,000");
  if (found.value === null) return found;
  if (found.value < 0 || found.value % 10_000) return refused("must be a whole number, for example 1,000");
  return { value: found.value / 10_000, problem: "" };
}

/**
 * One mark before three digits may separate thousands or decimals. It is accepted as the pages write
 * this kind of number: `usualMark` is "," for thousands, or "." for decimals.
 * @param {string} text
 * @param {"," | "."} usualMark
 * @param {string} example
 * @returns {Typed}
 */
function read(text, usualMark, example) {
  const plain = text.normalize("NFKC").trim().replace(/\s/g, " ");
  const sign = /^[-−]/.test(plain) ? "-" : "";
  const digits = plain.replace(/^[-−+]/, "");
  const twofold = /^([1-9]\d{0,2})([,.])(\d{3})$/.exec(digits);
  if (twofold && twofold[2] !== usualMark) {
    const [, whole, , rest] = twofold;
    const short = `${whole}.${rest}`.replace(/\.?0+$/, "");
    const small = short === digits ? `${short}0` : short; // a fourth decimal removes the doubt
    return refused(`${plain} may mean ${sign}${whole}${rest} or ${sign}${small}: type one of these`);
  }
  let [whole, fraction] = [digits, ""];
  if (!GROUPED.test(digits) || twofold?.[2] === ".") {
    const parts = /^(.*)([,.])(\d*)$/.exec(digits);
    if (parts && !parts[1].includes(parts[2])) [whole, fraction] = [parts[1], parts[3]];
  }
  if (GROUPED.test(whole)) whole = whole.replace(/\D/g, "");
  if (!/^\d*$/.test(whole) || !(whole || fraction)) return refused(`must be a number, for example ${example}`);
  if (fraction.replace(/0+$/, "").length > 4) return refused("has too many decimals");
  const value = toUnits(`${sign}${whole || "0"}.${fraction}`);
  return value !== null && Number.isSafeInteger(value) ? { value, problem: "" } : refused("is too large");
}

/**
 * @param {string} problem
 * @returns {Typed}
 */
function refused(problem) {
  return { value: null, problem };
}
