/** Raft at work: the nodes and their logs side by side, and the recent elections. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText } from "../../web/page/numbers.js";
import { Table } from "../../web/page/table.js";
import { timeCell, zoned } from "../../web/page/times.js";
import { queryText } from "./address.js";
import { Panel, Trouble, inPartition, useAnswer } from "./parts.js";

const LIVE_MS = 500;
const ENTRIES_SHOWN = 8;
const ENTRIES_OF_ONE_BEHIND = 3;
const HASH_DIGITS = 12;
const TERM_COLOURS = 3;
const LONG_PAUSE_MS = 1_000;

/** @param {{partition?: number}} props */
export function Consensus({ partition }) {
  const answer = useAnswer(`/v1/consensus${queryText({ partition: partition?.toString() })}`, LIVE_MS);
  const { nodes, elections } = answer.value ?? {};
  const key = html`<p class="key">
    <span><i class="entry"></i>committed</span><span><i class="entry open"></i>not committed</span><span>each term has a colour</span>
  </p>`;
  return html`
    <${Trouble} answer=${answer} />
    ${answer.value && html`
      <${Panel} title="Replicated log" kind="whole unbounded" tools=${key}
        foot=${html`The nodes hash their states when <code>exchange cluster hash</code> or <code>exchange status</code> asks for it.`}>
        <${Logs} nodes=${nodes} partition=${partition} elections=${elections} />
      <//>
      <${Panel} title="Elections" kind="whole elections" foot="The pause lasts from the last sign of the old leader's work until the new one takes orders.">
        <${Elections} rows=${elections} />
      <//>
    `}
  `;
}

/**
 * The indexes of the rows, the newest first: the end of the longest log, and that of each shorter one.
 * @param {any[]} nodes
 */
function indexesOf(nodes) {
  const ends = nodes.filter((each) => each.entries).map((each) => each.logIndex);
  const last = Math.max(...ends);
  const indexes = ends.flatMap((end) => Array.from({ length: end === last ? ENTRIES_SHOWN : ENTRIES_OF_ONE_BEHIND }, (_, back) => end - back));
  return [...new Set(indexes)].filter((each) => each > 0).sort((a, b) => b - a);
}

/** @param {{nodes: any[], partition?: number, elections: any[]}} props */
function Logs({ nodes, partition, elections }) {
  const indexes = indexesOf(nodes);
  // Terms without a winner have no entries, so neighbours in the log get different colours.
  const colourOf = (/** @type {number} */ term) => `of-${elections.filter((each) => each.term < term).length % TERM_COLOURS}`;
  const nodeText = (/** @type {number | null} */ id) => (id == null ? "–" : `node ${id}`);
  /** @type {[string, (node: any) => unknown][]} */
  const facts = [
    ["Term", (node) => countText(node.term)],
    ["Voted for", (node) => nodeText(node.votedFor)],
    ["Leader", (node) => (node.leader == null ? html`<span class="down">none</span>` : nodeText(node.leader))],
    ["Commit index", (node) => countText(node.commitIndex)],
    ["State hash", (node) => html`<${Hash} node=${node} nodes=${nodes} />`],
  ];
  return html`<table class="logs">
    <caption class="hidden">The nodes and their last log entries</caption>
    <thead><tr><td></td>${nodes.map((node) => html`<th scope="col">Node ${inPartition({ partition }, node.node)}</th>`)}</tr></thead>
    <tbody>
      <tr><th scope="row">Role</th>${nodes.map((node) => html`
        <td class=${node.role ? "" : "absent"}><strong class=${node.role === "leader" ? "own-text" : node.role ? "" : "down"}>${node.role ?? "no answer"}</strong></td>
      `)}</tr>
      ${facts.map(([name, valueOf]) => html`
        <tr><th scope="row">${name}</th>${nodes.map((node) => (node.role ? html`<td>${valueOf(node)}</td>` : html`<td class="absent"></td>`))}</tr>
      `)}
    </tbody>
    <tbody>${indexes.map((index, at) => html`
      <tr key=${index} class=${at && indexes[at - 1] > index + 1 ? "after-gap" : ""}>
        <th scope="row">Entry ${countText(index)}</th>
        ${nodes.map((node) => html`<td class=${node.role ? "" : "absent"}><${Entry} node=${node} index=${index} colourOf=${colourOf} /></td>`)}
      </tr>
    `)}</tbody>
  </table>`;
}

/** @param {{node: any, index: number, colourOf: (term: number) => string}} props */
function Entry({ node, index, colourOf }) {
  if (!node.role || index > node.logIndex) return null;
  const entry = node.entries?.find((/** @type {any} */ each) => each.index === index);
  if (!entry) return html`<small>not shown</small>`;
  const isCommitted = index <= node.commitIndex;
  const content = entry.bytes ? `${countText(entry.bytes)} bytes` : "empty";
  return html`<span class=${`entry ${colourOf(entry.term)} ${isCommitted ? "" : "open"}`}>
    <b>term ${countText(entry.term)}</b><small>${content}</small><span class=${isCommitted ? "hidden" : ""}>${isCommitted ? "committed" : "not committed"}</span>
  </span>`;
}

/** @param {{node: any, nodes: any[]}} props */
function Hash({ node, nodes }) {
  if (!node.stateHash) return html`<small>none yet</small>`;
  const differs = nodes.some((each) => each.stateHashIndex === node.stateHashIndex && each.stateHash !== node.stateHash);
  return html`<code class=${differs ? "down" : ""} title=${node.stateHash}>${node.stateHash.slice(0, HASH_DIGITS)}</code>${" "}
    <small>${differs && "differs "}at entry ${countText(node.stateHashIndex)}</small>`;
}

/** @param {{rows: any[]}} props */
function Elections({ rows }) {
  if (!rows.length) return html`<p class="empty">No node has reported an election.</p>`;
  /** @param {any} each */
  const cells = (each) => [
    timeCell(each.time), countText(each.term),
    each.oldLeader == null ? "–" : `node ${each.oldLeader}`, `node ${each.newLeader}`, each.votes.join(", ") || "–",
    each.pauseMs == null ? "–" : html`<span class=${each.pauseMs > LONG_PAUSE_MS ? "down" : ""}>${countText(Math.round(each.pauseMs))} ms</span>`,
    each.resentCommands == null ? "–" : countText(each.resentCommands), each.cause,
  ];
  return html`<${Table} caption="Elections, the newest first" rows=${rows} cells=${cells}
    heads=${[zoned("Time"), "Term#", "~Old leader", "New leader", "~Votes", "Pause#", "~Resent commands#", "Cause"]} />`;
}
