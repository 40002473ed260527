/** The ranking of a competition's teams, or of the customers of one invitation code. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { countText, countedText, direction, moneyText, toUnits } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { store } from "./state.js";
import { useStore } from "./store.js";
import { Table } from "./table.js";
import { namedTime } from "./times.js";

const REFRESH_MS = 3_000;
const TICK_MS = 250;
const LAST_S = 60;

/**
 * @typedef {{rank: number, team: string, result: string, returnPercent: string | null, value: string, isOwn: boolean, resets?: number}} Team
 * @typedef {{round: number | null, rounds: number[], started: string | null, ended: string | null, total: number,
 *   own: Team | null, teams: Team[], isOfCode?: boolean}} Standings
 */

/** Whether the user is in a ranking. An account is in it from its start, so one answer is enough. */
export function useIsTeam() {
  const [isTeam, setIsTeam] = useState(false);
  useEffect(() => {
    let timer = 0;
    let isWanted = true;
    const ask = () => requestOnce("GET", "/v1/ranking?limit=1").then(
      (/** @type {Standings} */ found) => setIsTeam(found.round !== null),
      () => { if (isWanted) timer = setTimeout(ask, REFRESH_MS); },
    );
    void ask();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, []);
  return isTeam;
}

/**
 * The time that is left, as in 4:05, 1:04:05 or 2 d 5 h.
 * @param {number} seconds
 */
function remainingText(seconds) {
  const [days, hours] = [Math.floor(seconds / 86_400), Math.floor(seconds / 3_600) % 24];
  const [minutes, rest] = [Math.floor(seconds / 60) % 60, seconds % 60].map((each) => String(each).padStart(2, "0"));
  if (days) return `${days} d ${hours} h`;
  return hours ? `${hours}:${minutes}:${rest}` : `${Number(minutes)}:${rest}`;
}

/** The timer of the round. It counts from the gateway's answer, because the browser's clock may be wrong. */
export function Countdown() {
  const round = useStore(store, (state) => state.status?.round);
  const [seconds, setSeconds] = useState(/** @type {number | null} */ (null));
  useEffect(() => {
    const remainingMs = round?.remainingMs ?? null;
    if (remainingMs === null) return setSeconds(null);
    const endMs = performance.now() + remainingMs;
    const tick = () => setSeconds(Math.max(0, Math.ceil((endMs - performance.now()) / 1_000)));
    tick();
    const ticks = setInterval(tick, TICK_MS);
    return () => clearInterval(ticks);
  }, [round]);
  if (!round?.ends || seconds === null) return null;
  return html`
    <span class=${`countdown ${seconds <= LAST_S ? "last-minute" : ""}`} role="timer" title=${`Round ${round.number} ends at ${namedTime(round.ends)}`}>
      <span class="wide">Round ${round.number}: </span><strong>${remainingText(seconds)}</strong><span class="wide"> left</span>
    </span>
  `;
}

/** @param {string} amount */
function signed(amount) {
  const units = toUnits(amount) ?? 0;
  return html`<span class=${direction(units)}>${moneyText(units, true)}</span>`;
}

/** @param {Team} team */
function cells({ rank, team, result, returnPercent, value, isOwn, resets }) {
  return [
    countText(rank),
    isOwn ? html`<strong class="own-team"><bdi>${team}</bdi> (you)</strong>` : html`<bdi>${team}</bdi>`,
    html`${resets && html`<small>after ${countedText(resets, "reset")} </small>`}${signed(result)}`,
    returnPercent === null ? "" : `${returnPercent.replace("-", "−")} %`,
    moneyText(toUnits(value) ?? 0),
  ];
}

/** @param {Standings} standings */
function summary({ started, ended, own, total, isOfCode }) {
  if (isOfCode && own) return `You are ${own.team}, with rank ${countText(own.rank)} of ${countText(total)}. Results are without deposits and withdrawals. The others do not see your address.`;
  const time = namedTime(ended ?? started ?? "");
  const place = own ? `${own.team} has rank ${countText(own.rank)} of ${countText(total)}. ` : "";
  return `${place}${ended ? `Final as of ${time}.` : `Results since ${time}, without deposits and withdrawals.`}`;
}

export function Ranking() {
  const [round, setRound] = useState(0); // 0 follows the latest one
  const [standings, setStandings] = useState(/** @type {Standings | null} */ (null));
  const [problem, setProblem] = useState("");
  useEffect(() => {
    let timer = 0;
    let isWanted = true;
    const load = async () => {
      try {
        const found = document.hidden ? null : await requestOnce("GET", `/v1/ranking?round=${round}`);
        if (isWanted && found) {
          setStandings(found);
          setProblem("");
        }
      } catch (error) {
        if (isWanted) setProblem(messageOf(error));
      }
      if (isWanted) timer = setTimeout(load, REFRESH_MS);
    };
    void load();
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [round]);

  const rounds = standings?.rounds ?? [];
  /** @param {Event} event */
  const choose = (event) => {
    const chosen = Number(/** @type {HTMLSelectElement} */ (event.target).value);
    setRound(chosen === rounds.at(-1) ? 0 : chosen);
  };
  return html`
    <main class="ranking">
      <section class="panel" aria-label="Ranking">
        <header>
          <h2>Ranking</h2>
          ${!standings?.isOfCode && html`<select aria-label="Round" value=${round || standings?.round} onChange=${choose}>
            ${rounds.map((each) => html`<option value=${each}>Round ${each}</option>`)}
          </select>`}
        </header>
        <p class="summary">${problem ? `The ranking may be out of date: ${problem}` : standings ? summary(standings) : "Loading …"}</p>
        <div class="body scrolls" tabindex="0">
          ${standings && html`
            <${Table} caption=${`${standings.isOfCode ? "Traders" : "Teams"} by their result`} rows=${standings.teams} cells=${cells} keyOf=${(/** @type {Team} */ each) => each.team}
              heads=${["Rank#", standings.isOfCode ? "Name" : "Team", "Result#", "Return#", "~Value#"]} />
          `}
        </div>
      </section>
    </main>
  `;
}
