/** A position among the events: one number, or a text with a number for each partition. */

const PARTITION_NUMBERS = 1e15;

/** @typedef {number | string} Position */

/** @param {number | string} id of an event or an order */
export function partitionOf(id) {
  return Math.floor(Number(id) / PARTITION_NUMBERS);
}

/** @param {Position} position */
export function numbersIn(position) {
  return String(position).split(",").map(Number);
}

/**
 * The first position that includes both.
 * @param {Position} position
 * @param {Position} other
 * @returns {Position}
 */
export function later(position, other) {
  const numbers = [...numbersIn(position), ...numbersIn(other)].sort((a, b) => a - b);
  const last = numbers.filter((each, at) => partitionOf(each) !== partitionOf(numbers[at + 1]));
  return last.length === 1 && typeof position === "number" ? last[0] : last.join();
}

/**
 * @param {Position} position
 * @param {number} sequence
 */
export function includes(position, sequence) {
  return numbersIn(position).some((each) => each >= sequence && partitionOf(each) === partitionOf(sequence));
}
