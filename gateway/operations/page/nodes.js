/** The nodes, and the view of one of them. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText } from "../../web/page/numbers.js";
import { durationText } from "../../web/page/status.js";
import { Table } from "../../web/page/table.js";
import { addressOf } from "./address.js";
import { Charts, bytesText, useHistory } from "./charts.js";
import { Facts, Figures, Heading, POLL_MS, Panel, Trouble, useAnswer } from "./parts.js";

const CLOCK_WARN_MS = 50;

/** @type {Record<string, string>} */
const ROLES = {
  leader: "It orders all commands, and publishes feed line A.",
  standby: "It is the follower that publishes feed line B. It votes like any follower, and is not always the next leader.",
  follower: "It stores and applies the log, and can become the leader.",
};

/** @param {import("./parts.js").ViewProps} props */
export function Nodes({ overview, place }) {
  if (place.name) return html`<${Node} key=${place.name} overview=${overview} place=${place} />`;
  return html`<div class="view">
    <${Panel} title="Nodes" kind="whole"><${NodeTable} nodes=${overview.nodes} /><//>
    <${Panel} title="Roles" kind="whole"><${Facts} facts=${Object.entries(ROLES)} /><//>
  </div>`;
}

/** @param {{nodes: any[]}} props */
export function NodeTable({ nodes }) {
  /** @param {any} each */
  const cells = (each) => [
    html`<a href=${addressOf("nodes", each.node)}>Node ${each.node}</a>`,
    html`<span class=${each.role === "leader" ? "own-text" : ""} title=${ROLES[each.role]}>${each.role ?? "–"}</span>`,
    html`<${NodeState} node=${each} />`,
    ...(each.role ? [
      countText(each.lagEntries), bytesText(each.diskFreeBytes),
      html`<span class=${Math.abs(each.clockOffsetMs) > CLOCK_WARN_MS ? "down" : ""}>${clockText(each.clockOffsetMs)}</span>`,
      durationText(each.uptimeS),
    ] : ["–", "–", "–", "–"]),
  ];
  return html`<${Table} caption="Nodes" heads=${["Node", "Role", "State", "Behind#", "Disk free#", "~Clock#", "~Up for#"]} rows=${nodes} cells=${cells} />`;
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
  const answer = useAnswer(`/v1/nodes/${encodeURIComponent(place.name)}`, POLL_MS);
  const node = overview.nodes.find((/** @type {any} */ each) => String(each.node) === place.name);
  const status = node?.role && answer.value;
  return html`<div class="view">
    <${Heading} list="nodes" listName="Nodes" title=${`Node ${place.name}`} state=${node && html`<span class="state"><${NodeState} node=${node} /></span>`} />
    <${Trouble} answer=${{ ...answer, value: answer.problem ? status : answer.value }} />
    ${node?.warnings.map((/** @type {string} */ text) => html`<p class="trouble whole">${text}</p>`)}
    ${status && html`
      <${Figures} figures=${[
        ["Role", node.role, `term ${countText(node.term)}`],
        ["Log entries", countText(node.logIndex), `${countText(node.lagEntries)} behind the leader`],
        ["Events", countText(status.event_seq), `of ${countText(status.applied_commands)} commands`],
        ["Disk free", bytesText(node.diskFreeBytes), `reserve ${bytesText(status.disk_reserve_bytes)}`, node.isShortOfDisk],
        ["Clock", clockText(node.clockOffsetMs), "against the leader's", Math.abs(node.clockOffsetMs) > CLOCK_WARN_MS],
        ["Up for", durationText(node.uptimeS), `longest pause ${countText(Math.round(status.longest_pause_ms))} ms`],
      ]} />
    `}
    ${node && html`<${NodeCharts} place=${place} />`}
    ${status && html`
      <${Panel} title="Cluster"><${Facts} facts=${[
        [`Role ${node.role}`, ROLES[node.role]],
        ["Follows", status.role === "leader" ? null : status.leader_id ? `node ${status.leader_id}` : "no leader"],
        ["May vote", status.may_vote ? "yes" : "not before it has caught up"],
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
        ["All facts", html`<a href=${`/v1/nodes/${node.node}`} target="_blank">as JSON</a>`],
      ]} /><//>
    `}
  </div>`;
}

/** @param {{place: import("./address.js").Place}} props */
function NodeCharts({ place }) {
  const { name } = place;
  /** @type {import("./charts.js").Chart[]} */
  const charts = [
    { title: "Sync of the disk", unit: "time", lines: [["p50", `fsync.${name}`, "p50Us"], ["p99", `fsync.${name}`, "p99Us"]] },
    { title: "Commands per second", unit: "rate", lines: [["Applied", `commands.${name}`, "rate"]] },
    { title: "Log entries behind the leader", unit: "count", lines: [["Not applied", `lag.${name}`, "level"]] },
    { title: "Size of the journal", unit: "bytes", lines: [["On disk", `journal.${name}`, "level"]] },
  ];
  return html`<${Charts} charts=${charts} history=${useHistory(place, name)} place=${place} />`;
}
