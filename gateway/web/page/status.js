/** The state of the exchange: nodes, failovers, latency, halts, gateways and the feed. */

import { html, useEffect, useState } from "./vendor/preact-htm.js";
import { countText } from "./numbers.js";
import { messageOf, requestOnce } from "./requests.js";
import { Section, Table } from "./table.js";
import { namedTime, shownTime, zoned } from "./times.js";

const REFRESH_MS = 2_000;
const HOUR_MS = 3_600_000;
const LINE_HOURS = 24;
const STATES = { TRADING: "Trading", AUCTION: "Auction", HALTED: "Halted or closed" };
const STAGES = {
  batch_wait: "Wait for the previous batch", replicate: "Replicate, sync to disk", apply: "Match",
  egress: "Send feed and answers", fsync: "One sync of the disk",
};

export function Status() {
  const [found, setFound] = useState(/** @type {any} */ (null));
  const [problem, setProblem] = useState("");
  const [partition, setPartition] = useState(0);

  useEffect(() => {
    let timer = 0;
    let stopped = false;
    const load = async () => {
      try {
        const answer = await requestOnce("GET", "/v1/status");
        if (stopped) return;
        setFound(answer);
        setProblem("");
      } catch (error) {
        if (stopped) return;
        setProblem(messageOf(error));
      }
      timer = setTimeout(load, REFRESH_MS);
    };
    void load();
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, []);

  if (!found) return html`<main class="status"><p class="empty">${problem || "Reading the state of the exchange …"}</p></main>`;
  const { nodes, failovers, latency, gateways, instruments, feed } = found.partitions?.[partition] ?? found;
  const leader = nodes.find((/** @type {any} */ node) => node.role === "leader");
  const ready = nodes.filter((/** @type {any} */ node) => node.ready).length;
  const needed = Math.floor(nodes.length / 2) + 1;
  const replicate = latency.find((/** @type {any} */ each) => each.stage === "replicate");
  const halted = instruments?.filter((/** @type {any} */ each) => each.tradingState === "HALTED").length;
  const notTradingFirst = [...(instruments ?? [])].sort((a, b) => Number(a.tradingState === "TRADING") - Number(b.tradingState === "TRADING"));
  const figures = [
    ["Leader", leader ? `Node ${leader.node}` : "None", leader ? `term ${leader.term}` : "no orders are accepted", !leader],
    ["Nodes ready", `${ready} of ${nodes.length}`, `${needed} are needed`, ready < needed],
    ["Replication, p99", replicate ? millisecondsText(replicate.p99Us) : "–", replicate ? `p50 ${millisecondsText(replicate.p50Us)}` : "", false],
    ["Halted or closed", instruments ? `${countText(halted)} of ${countText(instruments.length)}` : "–", "instruments", halted > 0],
    ["Feed", feed ? countText(feed.sequence) : "–", feed?.problem ?? (feed ? "messages, none missing" : "market data does not answer"), !feed || feed.problem !== null],
  ];
  return html`
    <main class="status">
      <h1 class="hidden">State of the exchange</h1>
      ${problem && html`<p class="problem" role="alert">${problem} The values are of ${namedTime(found.timestamp)}.</p>`}
      ${found.partitions && html`
        <div class="choices" role="group" aria-label="Partition">
          ${found.partitions.map((/** @type {any} */ each) => html`
            <button type="button" aria-pressed=${each.partition === partition} onClick=${() => setPartition(each.partition)}>
              Partition ${each.partition}${each.nodes.some((/** @type {any} */ node) => node.role === "leader") ? "" : ": no leader"}
            </button>
          `)}
        </div>
      `}
      <dl class="figures">
        ${figures.map(([name, value, more, isBad]) => html`
          <div class=${isBad ? "bad" : ""}><dt>${name}</dt><dd>${value}</dd><dd class="more">${more}</dd></div>
        `)}
      </dl>
      <${Section} title="Nodes">
        <${Table} caption="Nodes" heads=${["Node", "Role", "State", "Log#", "Behind#", "Up for#"]}
          rows=${nodes} cells=${(/** @type {any} */ each) => [
            each.node,
            html`<span class=${each.role === "leader" ? "own-text" : ""}>${each.role ?? "–"}</span>`,
            each.ready ? each.warnings.join("; ") || "ready" : html`<span class="down">${each.role ? "not ready" : "no answer"}</span>`,
            countText(each.logIndex), each.role ? countText(each.lagEntries) : "–", each.role ? durationText(each.uptimeS) : "–",
          ]} />
      <//>
      <${Section} title="Latency by stage"><${Latency} stages=${latency} /><//>
      <${Section} title="Failovers"><${TimeLine} failovers=${failovers} now=${Date.parse(found.timestamp)} /><//>
      <${Section} title="Instruments">
        <${Table} caption="Instruments" heads=${["Symbol", "State", "Reason"]}
          rows=${notTradingFirst} cells=${(/** @type {any} */ each) => [
            each.symbol,
            html`<span class=${`state ${each.tradingState.toLowerCase()}`}>${STATES[/** @type {keyof typeof STATES} */ (each.tradingState)]}</span>`,
            each.reason,
          ]} />
        ${!instruments && html`<p class="empty">No node answers.</p>`}
      <//>
      <${Section} title="Gateways connected to the leader">
        ${gateways.length
          ? html`<ul class="names">${gateways.map((/** @type {string} */ each) => html`<li>${each}</li>`)}</ul>`
          : html`<p class="empty">None.</p>`}
      <//>
      <${Section} title="Feed lines">
        <${Table} caption="Feed lines" heads=${["Line", "Recovered messages#"]}
          rows=${feed?.lines ?? []} cells=${(/** @type {any} */ each) => [each.line, countText(each.missed)]} />
      <//>
    </main>
  `;
}

/** @param {number} microseconds 0: there was nothing to measure yet */
export function millisecondsText(microseconds) {
  return microseconds ? `${(microseconds / 1000).toFixed(2)} ms` : "–";
}

/** @param {number} seconds */
export function durationText(seconds) {
  const [days, hours, minutes] = [Math.floor(seconds / 86_400), Math.floor(seconds / 3600) % 24, Math.floor(seconds / 60) % 60];
  return days ? `${days} d ${hours} h` : hours ? `${hours} h ${minutes} min` : `${minutes} min ${seconds % 60} s`;
}

/** @param {{failovers: {timestamp: string, fromNode: number, toNode: number}[], now: number}} props */
export function TimeLine({ failovers, now }) {
  if (!failovers.length) return html`<p class="empty">None since this process started.</p>`;
  const recent = failovers.filter((each) => now - Date.parse(each.timestamp) < LINE_HOURS * HOUR_MS);
  return html`
    <div class="time-line" aria-hidden="true">
      ${recent.map((each) => html`
        <i style=${{ left: `${100 - ((now - Date.parse(each.timestamp)) / (LINE_HOURS * HOUR_MS)) * 100}%` }}></i>
      `)}
      <span>24 h ago</span><span>12 h</span><span>now</span>
    </div>
    <${Table} caption="Failovers, the newest first" heads=${[zoned("Time"), "From", "To"]}
      rows=${[...failovers].reverse()} cells=${(/** @type {any} */ each) => [
        shownTime(each.timestamp), `Node ${each.fromNode}`, `Node ${each.toNode}`,
      ]} />
  `;
}

/** @param {{stages: {stage: string, p50Us: number, p99Us: number}[]}} props */
export function Latency({ stages }) {
  const most = Math.max(1, ...stages.map((each) => each.p99Us));
  return html`
    <table class="latency">
      <caption class="hidden">Latency by stage</caption>
      <thead><tr><th scope="col">Stage</th><td></td><th scope="col" class="number">p50</th><th scope="col" class="number">p99</th></tr></thead>
      <tbody>${stages.map((each) => html`
        <tr><th scope="row">${STAGES[/** @type {keyof typeof STAGES} */ (each.stage)] ?? each.stage}</th>
          <td class="bar"><i style=${{ width: `${(each.p99Us / most) * 100}%` }}></i><i class="half" style=${{ width: `${(each.p50Us / most) * 100}%` }}></i></td>
          <td class="number">${millisecondsText(each.p50Us)}</td><td class="number">${millisecondsText(each.p99Us)}</td></tr>
      `)}</tbody>
    </table>
  `;
}
