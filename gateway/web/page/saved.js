/** Choices that the browser keeps between visits. */

/**
 * The saved texts under a key. Anything else that is found there counts as nothing saved.
 * @param {string} key
 * @returns {string[] | null}
 */
export function savedTexts(key) {
  try {
    const found = JSON.parse(localStorage.getItem(key) ?? "null");
    return Array.isArray(found) ? found.filter((each) => typeof each === "string") : null;
  } catch {
    return null;
  }
}

/**
 * @param {string} key
 * @param {string[]} texts
 */
export function saveTexts(key, texts) {
  try {
    localStorage.setItem(key, JSON.stringify(texts));
  } catch {
    // The storage is full or switched off. The choice then lasts until the page is closed.
  }
}
