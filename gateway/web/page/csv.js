/** Files for spreadsheets (RFC 4180). */

const NUMBER = /^-?\d+(\.\d+)?$/;
/** A spreadsheet skips blanks, and some accept the wide forms of these signs. */
const FORMULA = /^[\t\r\n]|^\s*[=+\-@＝＋－＠]/;

/**
 * One line. A text that a spreadsheet would run as a formula gets an apostrophe in front.
 * @param {(string | number | boolean | null | undefined)[]} cells
 */
export function csvLine(cells) {
  const texts = cells.map((cell) => {
    const text = String(cell ?? "");
    if (NUMBER.test(text)) return text;
    // A spreadsheet that divides at semicolons starts a cell behind each of them.
    const safe = text.replace(/;(?=[\s"]*[=+\-@＝＋－＠])/g, ";'").replace(FORMULA, "'$&");
    return /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  });
  return `${texts.join(",")}\r\n`;
}

/**
 * @param {string[]} heads
 * @param {Parameters<typeof csvLine>[0][]} rows
 */
export function csvText(heads, rows) {
  return [heads, ...rows].map(csvLine).join("");
}

/**
 * Hand a CSV file to the browser's downloads.
 * @param {string} name
 * @param {...string} parts
 */
export function saveFile(name, ...parts) {
  saveBlob(name, new Blob(parts, { type: "text/csv;charset=utf-8" }));
}

/**
 * The same for a file of any type.
 * @param {string} name
 * @param {Blob} blob
 */
export function saveBlob(name, blob) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
