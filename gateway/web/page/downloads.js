/** The market data of past days, as links to their files. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { countText } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { Table } from "./table.js";

const CONTENTS = [["itch", "ITCH"], ["trades", "Trades"], ["quotes", "Quotes"], ["candles", "Candles"]];
/** @type {Record<string, string>} */
const FORMATS = { itch: "ITCH 5.0", csv: "CSV", parquet: "Parquet" };

/**
 * @typedef {{name: string, content: string, format: string, bytes: number | null, sha256: string | null}} DayFile
 * @typedef {{date: string, complete: boolean, messages: number, files: DayFile[]}} Day
 * @typedef {{timeZone: string, days: Day[], next: string | null}} Days
 */

/** @param {DayFile} file */
function link({ name, format, bytes, sha256 }) {
  const facts = bytes === null ? "Created on request" : `${countText(bytes)} bytes, SHA-256 ${sha256}`;
  return html`<a href=${`/v1/days/files/${encodeURIComponent(name)}`} download=${name} title=${facts}
    aria-label=${`${FORMATS[format]}: ${name}`}>${FORMATS[format]}${name.match(/^partition-(\d)-/)?.[1].replace(/./, " (partition $&)")}</a>`;
}

/** @param {Day} day */
function cells({ date, complete, messages, files }) {
  return [
    html`${date}${!complete && html` <small>so far</small>`}`,
    countText(messages),
    ...CONTENTS.map(([content]) => files.filter((file) => file.content === content).map(link)),
  ];
}

export function Downloads() {
  const [list, setList] = useState(/** @type {Days | null} */ (null));
  const [problem, setProblem] = useState("");
  /** @param {Days | null} known */
  const load = (known) => requestOnce("GET", `/v1/days${known ? `?to=${known.next}` : ""}`).then(
    (/** @type {Days} */ found) => {
      setList({ ...found, days: [...(known?.days ?? []), ...found.days] });
      setProblem("");
    },
    (error) => setProblem(messageOf(error)),
  );
  useEffect(() => void load(null), []);

  const summary = problem ? `The days cannot be listed: ${problem}`
    : list ? `The public market data of each date in ${list.timeZone}. A link's tooltip has the size and checksum of its file.` : "Loading …";
  return html`
    <main class="downloads">
      <section class="panel" aria-label="Downloads">
        <header>
          <h2>Historical data</h2>
          ${(problem || list?.next) && html`
            <button type="button" onClick=${() => load(list)}>${problem ? "Try again" : "Older days"}</button>
          `}
        </header>
        <p class="summary">${summary}</p>
        <div class="body scrolls" tabindex="0">
          ${list && html`
            <${Table} caption="Days, the newest first" rows=${list.days} cells=${cells} keyOf=${(/** @type {Day} */ day) => day.date}
              heads=${["Date", "~Messages#", ...CONTENTS.map(([, head]) => head)]} />
          `}
        </div>
      </section>
    </main>
  `;
}
