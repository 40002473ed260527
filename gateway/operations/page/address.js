/** The view is in the fragment of the address, so that it can be bookmarked: #/trades?symbol=AAPL. */

/** @typedef {{view: string, name: string, query: Record<string, string>}} Place */

/** @returns {Place} */
export function presentPlace() {
  const [, path, query] = /** @type {string[]} */ (location.hash.match(/^#?\/?([^?]*)\??(.*)$/s));
  const [view, ...rest] = path.split("/");
  return { view, name: decoded(rest.join("/")), query: Object.fromEntries(new URLSearchParams(query)) };
}

/** @param {string} text */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * The query of an address or a request, without its empty values.
 * @param {Record<string, unknown>} values
 */
export function queryText(values) {
  const given = Object.entries(values).filter(([, value]) => value).map(([key, value]) => [key, String(value)]);
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/**
 * The query that names the partition of a row, or "".
 * @param {{partition?: number}} row
 */
export function partitionQuery({ partition }) {
  return queryText({ partition: partition?.toString() });
}

/**
 * @param {string} view
 * @param {string | number} [name]
 * @param {Record<string, unknown>} [query]
 */
export function addressOf(view, name = "", query = {}) {
  return `#/${view}${name === "" ? "" : `/${encodeURIComponent(name)}`}${queryText(query)}`;
}
