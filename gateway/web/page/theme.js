/** Light or dark colours: as chosen here before, else as the system has them. */

const KEY = "theme";

/** @returns {"dark" | "light"} */
export function savedTheme() {
  const saved = localStorage.getItem(KEY);
  if (saved === "dark" || saved === "light") return saved;
  return matchMedia("(prefers-color-scheme: light)").matches ? "light" : "dark";
}

/** @param {"dark" | "light"} theme */
export function showTheme(theme) {
  document.documentElement.dataset.theme = theme;
}

/**
 * The present value of a colour of page.css, for a canvas.
 * @param {string} name
 */
export function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

/** Change to the other one, and return it. */
export function otherTheme() {
  const theme = savedTheme() === "dark" ? "light" : "dark";
  localStorage.setItem(KEY, theme);
  showTheme(theme);
  return theme;
}
