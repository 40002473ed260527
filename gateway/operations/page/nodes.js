/** The nodes, and the view of one of them. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText } from "../../web/page/numbers.js";
import { durationText } from "../../web/page/status.js";
import { Table } from "../../web/page/table.js";
import { addressOf, queryText } from "./address.js";
import { Charts, bytesText, useHistory } from "./charts.js";
import { Consensus } from "./consensus.js";
import { Facts, Figures, Heading, POLL_MS, Panel, Trouble, inPartition, useAnswer } from "./parts.js";

const CLOCK_WARN_MS = 50;
const PARTITION_NUMBERS = 1e15; // the events of partition n count from n times this

/** @type {Record<string, string>} */
const ROLES = {
  leader: "It orders all commands, and publishes feed line A.",
  standby: "It is the follower that publishes feed line B. It votes like any follower, and is not always the next leader.",
  follower: "It stores and applies the log, and can become the leader.",
  observer: "It stores and applies the committed log, and serves readers and backups. It has no vote.",
};

/** @param {import("./parts.js").ViewProps} props */
export function Nodes({ overview, place }) {
  if (place.name) return html`<${Node} key=${place.name} overview=${overview} place=${place} />`;
  return html`<div class="view">
    ${(overview.partitions ?? [overview]).map((/** @type {any} */ { partition, topology }) => {
      const nodes = overview.nodes.filter((/** @type {any} */ each) => each.partition === partition);
      return html`
        ${partition !== undefined && html`<div class="heading whole"><h2>Partition ${partition}</h2></div>`}
        <${Figures} figures=${memberFigures({ nodes, topology })} />
        <${Panel} title="Nodes" kind="whole"><${NodeTable} nodes=${nodes} /><//>
        <${Sites} topology=${topology} />
        <${Observers} topology=${topology} partition=${partition} />
        <${Consensus} key=${partition} partition=${partition} />
      `;
    })}
    <${Panel} title="Roles" kind="whole"><${Facts} facts=${Object.entries(ROLES)} /><//>
  </div>`;
}

/**
 * @param {any} overview
 * @returns {import("./parts.js").Figure[]}
 */
function memberFigures({ nodes, topology }) {
  const { epoch, activeRules, newestRules, observers, sites, witness } = topology;
  const voters = nodes.filter((/** @type {any} */ each) => each.isVoter);
  const ready = voters.filter((/** @type {any} */ each) => each.isReady).length;
  const connected = observers.filter((/** @type {any} */ each) => each.connected).length;
  const waiting = sites.find((/** @type {any} */ each) => !each.isActive && !each.onlyReads);
  /** @type {import("./parts.js").Figure[]} */
  const figures = [
    ["Voters ready", `${ready} of ${voters.length}`, `${Math.floor(voters.length / 2) + 1} are needed`, ready < voters.length],
    ["Observers", observers.length ? `${connected} of ${observers.length}` : "none", observers.length ? "connected" : "", connected < observers.length],
    ["Epoch", epoch == null ? "–" : countText(epoch), "rises when the voters change"],
    ["Rules version", activeRules == null ? "–" : String(activeRules), newestRules > activeRules ? `the nodes know ${newestRules}` : "active"],
  ];
  if (waiting && isCutOff(waiting)) figures.push(["Disaster recovery site", "not connected", `the lag of ${waiting.name} is unknown`, true]);
  else if (waiting) figures.push(["Disaster recovery site", secondsText(waiting.lagS), `lag of ${waiting.name}`, isBehind(waiting, topology)]);
  if (witness) figures.push(["Witness", witness.answers ? "answers" : "silent", witness.site ? `it names ${witness.site}` : "", !witness.answers]);
  return figures;
}

/** @param {number | null} seconds */
function secondsText(seconds) {
  return seconds == null ? "–" : `${seconds.toFixed(seconds < 10 ? 2 : 0)} s`;
}

/** @param {any} part a site or an observer */
function isCutOff(part) {
  return part.connected != null && !part.connected;
}

/** @param {any} part a site or an observer @param {any} topology */
function isBehind(part, topology) {
  return isCutOff(part) || part.lagS > topology.lagSMax;
}

/** The state of a waiting site or an observer, and what its disk lacks. @param {any} part @param {any} topology @param {string} good */
function lagCells(part, topology, good) {
  const problem = part.connected ? "behind" : "not connected";
  return [
    part.connected == null ? "–" : isBehind(part, topology) ? html`<span class="down">${problem}</span>` : good,
    part.lagEntries == null ? "–" : countText(part.lagEntries), isCutOff(part) ? "unknown" : secondsText(part.lagS),
  ];
}

/** @param {{topology: any}} props */
function Sites({ topology }) {
  if (!topology.sites.length) return null;
  return html`<${Panel} title="Sites" kind="whole" foot="A promotion would lose what the best disk of the waiting site lacks.">
    <${Table} caption="Sites" heads=${["Site", "Nodes", "State", "Entries not on disk#", "Lag#"]} rows=${topology.sites}
      cells=${(/** @type {any} */ each) => [each.name, each.nodes.join(", "), ...(each.isActive || each.onlyReads ? [each.isActive ? "active" : "only reads", "–", "–"] : lagCells(each, topology, "waits"))]} />
  <//>`;
}

/** @param {{partition?: number, node: number}} props */
function NodeLink({ partition, node }) {
  const name = inPartition({ partition }, node);
  return html`<a href=${addressOf("nodes", name)}>Node ${name}</a>`;
}

/** @param {{topology: any, partition?: number}} props */
function Observers({ topology, partition }) {
  if (!topology.observers.length) return null;
  return html`<${Panel} title="Observers" kind="whole" foot="The lag is the age of the oldest committed entry that a disk lacks.">
    <${Table} caption="Observers" heads=${["Node", "Follows", "State", "Entries not on disk#", "Lag#"]} rows=${topology.observers}
      cells=${(/** @type {any} */ each) => [
        html`<${NodeLink} partition=${partition} node=${each.node} />`, each.source ? `node ${each.source}` : "–",
        ...lagCells(each, topology, "connected"),
      ]} />
  <//>`;
}

/** @param {{nodes: any[]}} props */
export function NodeTable({ nodes }) {
  const hasSites = nodes.some((each) => each.site);
  /** @param {any} each */
  const cells = (each) => [
    html`<${NodeLink} partition=${each.partition} node=${each.node} />`,
    ...(hasSites ? [each.site] : []),
    html`<span class=${each.role === "leader" ? "own-text" : ""} title=${ROLES[each.role]}>${each.role ?? (each.isVoter ? "–" : "observer")}</span>`,
    html`<${NodeState} node=${each} />`,
    ...(each.role ? [
      countText(each.lagEntries), bytesText(each.diskFreeBytes),
      html`<span class=${Math.abs(each.clockOffsetMs) > CLOCK_WARN_MS ? "down" : ""}>${clockText(each.clockOffsetMs)}</span>`,
      durationText(each.uptimeS),
    ] : ["–", "–", "–", "–"]),
  ];
  return html`<${Table} caption="Nodes" heads=${["Node", ...(hasSites ? ["Site"] : []), "Role", "State", "Behind#", "Disk free#", "~Clock#", "~Up for#"]} rows=${nodes} cells=${cells} />`;
}

/** @param {{node: any}} props */
function NodeState({ node }) {
  const problem = !node.role ? "no answer" : !node.isReady ? "not ready" : node.warnings.length ? "warning" : "";
  return problem ? html`<span class="down">${problem}</span>` : "ready";
}

/** @param {number | null} milliseconds ahead of the leader */
function clockText(milliseconds) {
  if (milliseconds == null) return "–";
  const text = Math.abs(milliseconds).toFixed(1);
  const sign = Number(text) === 0 ? "" : milliseconds > 0 ? "+" : "−";
  return `${sign}${text} ms`;
}

/** @param {{overview: any, place: import("./address.js").Place}} props */
function Node({ overview, place }) {
  const [number, partition] = place.name.split("/").reverse();
  const path = `/v1/nodes/${encodeURIComponent(number)}${queryText({ partition })}`;
  const answer = useAnswer(path, POLL_MS);
  const node = overview.nodes.find((/** @type {any} */ each) => inPartition(each, each.node) === place.name);
  const status = node?.role && answer.value;
  const followed = status?.source_id ?? status?.leader_id;
  return html`<div class="view">
    <${Heading} list="nodes" listName="Nodes" title=${`Node ${place.name}`} state=${node && html`<span class="state"><${NodeState} node=${node} /></span>`} />
    <${Trouble} answer=${{ ...answer, value: answer.problem ? status : answer.value }} />
    ${node?.warnings.map((/** @type {string} */ text) => html`<p class="trouble whole">${text}</p>`)}
    ${status && html`
      <${Figures} figures=${[
        ["Role", node.role, `term ${countText(node.term)}`],
        ["Log entries", countText(node.logIndex), `${countText(node.lagEntries)} behind the leader`],
        ["Events", countText(status.event_seq % PARTITION_NUMBERS), `of ${countText(status.applied_commands)} commands`],
        ["Disk free", bytesText(node.diskFreeBytes), `reserve ${bytesText(status.disk_reserve_bytes)}`, node.isShortOfDisk],
        ["Clock", clockText(node.clockOffsetMs), "against the leader's", Math.abs(node.clockOffsetMs) > CLOCK_WARN_MS],
        ["Up for", durationText(node.uptimeS), `longest pause ${countText(Math.round(status.longest_pause_ms))} ms`],
      ]} />
    `}
    ${node && html`<${NodeCharts} place=${place} />`}
    ${status && html`
      <${Panel} title="Cluster"><${Facts} facts=${[
        [`Role ${node.role}`, ROLES[node.role]],
        ["Follows", status.role === "leader" ? null : followed ? `node ${followed}` : "no leader"],
        ["Site", node.site],
        ["May vote", status.may_vote ? "yes" : node.role === "observer" ? "no" : "not before it has caught up"],
        ["Connected nodes", status.peers_connected.join(", ") || "none"],
        ["Connected clients", status.clients.join(", ") || null],
        ["Leaders seen", countText(status.leader_changes)],
        ["Core", status.compiled ? "compiled" : "plain Python"],
      ]} /><//>
      <${Panel} title="Storage"><${Facts} facts=${[
        ["Durability", status.durability],
        ["Journal", `${bytesText(status.journal_bytes)}, from entry ${countText(status.first_log_index)}`],
        ["Synced", `up to entry ${countText(status.durable_index)}`],
        ["Applied", `up to entry ${countText(status.applied_index)}`],
        ["Snapshot", status.snapshot_problem ?? (status.snapshot_index ? `after entry ${countText(status.snapshot_index)}` : "none yet")],
        ["Replay check", status.replay_check_problem ?? (status.replay_check_index ? `passed at entry ${countText(status.replay_check_index)}` : "none yet")],
        ["All facts", html`<a href=${path} target="_blank">as JSON</a>`],
      ]} /><//>
    `}
  </div>`;
}

/** @param {{place: import("./address.js").Place}} props */
function NodeCharts({ place }) {
  const [name, partition] = place.name.split("/").reverse();
  /** @type {import("./charts.js").Chart[]} */
  const charts = [
    { title: "Sync of the disk", unit: "time", lines: [["p50", `fsync.${name}`, "p50Us"], ["p99", `fsync.${name}`, "p99Us"]] },
    { title: "Commands per second", unit: "rate", lines: [["Applied", `commands.${name}`, "rate"]] },
    { title: "Log entries behind the leader", unit: "count", lines: [["Not applied", `lag.${name}`, "level"]] },
    { title: "Size of the journal", unit: "bytes", lines: [["On disk", `journal.${name}`, "level"]] },
  ];
  return html`<${Charts} charts=${charts} history=${useHistory(place, name, partition)} place=${place} />`;
}
