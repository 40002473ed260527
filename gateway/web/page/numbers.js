/**
 * Prices and amounts as integers in 1/10,000, and as text. The server sends decimal texts; floats
 * would turn some of them into other numbers.
 */

export const UNITS = 10_000;
const DIGITS = 4;

/**
 * A decimal text of the server as an integer in 1/10,000, or null if it is none or is too fine.
 * @param {string | null | undefined} text
 * @returns {number | null}
 */
export function toUnits(text) {
  const found = /^([+-]?)(\d{1,15})(?:\.(\d*))?$/.exec(text ?? "");
  if (!found) return null;
  const fraction = (found[3] ?? "").replace(/0+$/, "");
  if (fraction.length > DIGITS) return null;
  const units = Number(found[2]) * UNITS + Number(fraction.padEnd(DIGITS, "0"));
  return found[1] === "-" ? -units : units;
}

/**
 * An average price of the server in 1/10,000, or null. It has more decimals than a price, so it is
 * no integer, and serves only to be shown.
 * @param {string | null | undefined} text
 */
export function toAverage(text) {
  return Number(text) * UNITS || null;
}

/**
 * A price with two decimals, or up to four where they say something.
 * @param {number | null | undefined} units
 */
export function priceText(units) {
  if (units == null) return "–";
  const sign = units < 0 ? "-" : "";
  const size = Math.round(Math.abs(units));
  const whole = Math.floor(size / UNITS);
  const fraction = String(size % UNITS).padStart(DIGITS, "0");
  return `${sign}${whole}.${fraction.slice(0, 2)}${fraction.slice(2).replace(/0+$/, "")}`;
}

/**
 * An amount of money with two decimals and separators; `signed` adds a plus.
 * @param {number | null | undefined} units
 * @param {boolean} [signed]
 */
export function moneyText(units, signed = false) {
  if (units == null) return "–";
  const cents = Math.round(Math.abs(units) / 100);
  const sign = cents === 0 ? "" : units < 0 ? "−" : signed ? "+" : "";
  return `${sign}${countText(Math.floor(cents / 100))}.${String(cents % 100).padStart(2, "0")}`;
}

/**
 * A debt or a requirement, rounded up to cents, so that paying it is enough.
 * @param {number | null | undefined} units
 */
export function dueText(units) {
  return moneyText(units == null ? null : Math.ceil(units / 100) * 100);
}

/**
 * An amount with two decimals, or with four if it has a fraction of a cent.
 * @param {number} units
 */
export function exactText(units) {
  const size = Math.abs(units);
  const rest = size % 100;
  return `${units < 0 ? "−" : ""}${moneyText(size - rest)}${rest ? String(rest).padStart(2, "0") : ""}`;
}

/**
 * A whole number with separators.
 * @param {number | null | undefined} count
 */
export function countText(count) {
  return count == null ? "–" : String(count).replace(/\B(?=(\d{3})+$)/g, ",");
}

/**
 * A change in percent, with its sign.
 * @param {number | null} now
 * @param {number | null | undefined} before
 */
export function percentText(now, before) {
  if (now == null || !before) return "–";
  const hundredths = Math.round(((now - before) / before) * 10_000);
  const sign = hundredths > 0 ? "+" : hundredths < 0 ? "−" : "";
  return `${sign}${(Math.abs(hundredths) / 100).toFixed(2)} %`;
}

/**
 * A count with its noun, such as "1 order" or "2,000 orders".
 * @param {number} count
 * @param {string} noun
 */
export function countedText(count, noun) {
  return `${countText(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Which way a number points, as the name of a class.
 * @param {number | null | undefined} value
 */
export function direction(value) {
  return value == null || value === 0 ? "" : value > 0 ? "up" : "down";
}
