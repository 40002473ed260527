/** The search for a name in a list. */

/**
 * The names that fit a text: the exact one, those that start with it, then those that contain it.
 * @param {Iterable<string>} names
 * @param {string} text
 */
export function findNames(names, text) {
  const wanted = text.trim().toUpperCase();
  if (!wanted) return [...names];
  const found = [...names].filter((name) => name.toUpperCase().includes(wanted)).sort();
  const starts = (/** @type {string} */ name) => name.toUpperCase().startsWith(wanted);
  return [...found.filter(starts), ...found.filter((name) => !starts(name))];
}

/** The names of the companies as `findInstruments` compares them. @type {WeakMap<object, [string, string][]>} */
const plainNames = new WeakMap();

/**
 * Capitals without accents, and a blank before each word.
 * @param {string} text
 */
function plainWords(text) {
  return ` ${text.normalize("NFKD").replace(/[\p{M}'’]/gu, "").toUpperCase().replace(/[^\p{L}\p{N}]+/gu, " ").trim()}`;
}

/**
 * The symbols that fit a text: those that start with it, companies that start with it, symbols that
 * contain it, then companies that have a word for each of its words.
 * @param {Map<string, {name: string}>} instruments
 * @param {string} text
 */
export function findInstruments(instruments, text) {
  const symbols = findNames(instruments.keys(), text);
  const wanted = plainWords(text);
  if (!wanted.trim()) return symbols;
  const names = plainNames.get(instruments) ?? [...instruments].map(([symbol, { name }]) => [symbol, plainWords(name)]);
  plainNames.set(instruments, names);
  const words = wanted.split(/(?= )/);
  const named = names.filter(([, name]) => words.every((word) => name.includes(word)));
  return [...new Set([
    ...symbols.filter((symbol) => symbol.toUpperCase().startsWith(text.trim().toUpperCase())),
    ...named.filter(([, name]) => name.startsWith(wanted)).map(([symbol]) => symbol),
    ...symbols,
    ...named.map(([symbol]) => symbol),
  ])];
}
