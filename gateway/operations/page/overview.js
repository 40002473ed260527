/** The first view: the overall state, what waits for an operator, figures over time, and the processes. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText, countedText, dueText, moneyText, toUnits } from "../../web/page/numbers.js";
import { Latency, TimeLine, millisecondsText } from "../../web/page/status.js";
import { Table } from "../../web/page/table.js";
import { namedTime, shownTime, zoned } from "../../web/page/times.js";
import { Details, answerChange, ask, reinstate } from "./actions.js";
import { addressOf, partitionQuery } from "./address.js";
import { Charts, rateText, recentRate, useHistory } from "./charts.js";
import { AuditTable } from "./lists.js";
import { NearLimits } from "./members.js";
import { NodeTable } from "./nodes.js";
import { Figures, Panel, Partition, Party, Sign, inPartition, words } from "./parts.js";
import { LEVELS, levelOf } from "./state.js";

const RECENT_ACTIONS = 5;

/** @type {import("./charts.js").Chart[]} */
const CHARTS = [
  { title: "Orders per second", unit: "rate", isOfEvents: true, lines: [["New", "orders", "rate"], ["Canceled", "cancels", "rate"], ["Replaced", "replaces", "rate"]] },
  { title: "Trades per second", unit: "rate", isOfEvents: true, lines: [["Trades", "trades", "rate"]] },
  { title: "Rejections per second", unit: "rate", isOfEvents: true, lines: [["Orders", "rejectedOrders", "rate"], ["Cancels, replaces", "rejectedChanges", "rate"]] },
  { title: "Replication latency", unit: "time", lines: [["p50", "commit", "p50Us"], ["p99", "commit", "p99Us"]] },
  { title: "Matching time of a log entry", unit: "time", lines: [["p50", "apply", "p50Us"], ["p99", "apply", "p99Us"]] },
  { title: "Log entries behind the leader", unit: "count", lines: [["Slowest node", "lag", "level"]] },
];

/** @param {import("./parts.js").ViewProps} props */
export function Overview({ overview, problem, mayAct, place }) {
  const history = useHistory(place, "", place.query.partition);
  return html`<div class="view">
    <${State} overview=${overview} problem=${problem} />
    <${Changes} changes=${overview.changes} mayAct=${mayAct} />
    <${Stopped} rows=${overview.stopped} mayAct=${mayAct} />
    <${Calls} calls=${overview.calls} />
    <${NearLimits} ...${overview.limits} />
    <${Partitions} overview=${overview} place=${place} />
    <${Figures} figures=${figuresOf(overview, history.value, place.query.partition)} />
    <${Charts} charts=${CHARTS} history=${history} place=${place} />
    <${Panel} title="Nodes"><${NodeTable} nodes=${overview.nodes} /><//>
    <${Processes} processes=${overview.processes} gateways=${overview.gateways} parts=${overview.postTrade} />
    <${Panel} title="Latency by stage" kind="third" foot=${overview.partitions && "Each stage in the partition where it is slowest."}><${Latency} stages=${overview.latency} /><//>
    <${Panel} title="Failovers" kind="third" tools=${html`<a href=${addressOf("nodes")}>Causes and pauses</a>`}><${TimeLine} failovers=${overview.failovers} now=${Date.parse(overview.timestamp)} /><//>
    <${Feed} feed=${overview.feed} />
    <${Panel} title="What operators did" kind="whole wrapping" tools=${html`<a href=${addressOf("audit")}>Search the audit trail</a>`}>
      <${AuditTable} rows=${overview.audit?.slice(0, RECENT_ACTIONS)} />
    <//>
  </div>`;
}

/** @param {{overview: any, problem: string}} props */
function State({ overview, problem }) {
  const level = levelOf({ overview, problem });
  const { reasons } = overview.state;
  const summary = problem ? "This page has no current values." : reasons.length ? "" : "All nodes and processes are ready, and the market is open.";
  return html`
    <section class=${`overall ${level}`} aria-label="Overall state">
      <${Sign} level=${level} />
      <div>
        <h2>${LEVELS[level].name}</h2>
        ${summary && html`<p>${summary}</p>`}
        <ul>${!problem && reasons.map((/** @type {any} */ each) => html`
          <li><strong>${each.view ? html`<a href=${`#/${each.view}`}>${each.title}</a>` : each.title}.</strong> ${each.text}</li>
        `)}</ul>
      </div>
    </section>
  `;
}

/**
 * @param {any} overview
 * @param {any} history
 * @param {string} [partition] the one whose history it is
 * @returns {import("./parts.js").Figure[]}
 */
function figuresOf({ nodes, latency, market, gateways, sessions, state, partitions, missing_partitions: missing = [] }, history, partition) {
  const leader = nodes.filter((/** @type {any} */ node) => node.role === "leader").sort((/** @type {any} */ a, /** @type {any} */ b) => b.term - a.term)[0];
  const ready = nodes.filter((/** @type {any} */ node) => node.isReady).length;
  const replicate = latency.find((/** @type {any} */ each) => each.stage === "replicate");
  const trading = state.level === "down" ? 0 : partitions?.reduce((/** @type {number} */ sum, /** @type {any} */ each) => sum + tradingIn(each, nodes), 0) ?? market?.tradable;
  const isAnySilent = gateways.some((/** @type {any} */ each) => each.sessions === null);
  const connected = gateways.reduce((/** @type {number} */ sum, /** @type {any} */ each) => sum + (each.connected ?? 0), 0);
  /** @param {string} name @param {string} figure @returns {import("./parts.js").Figure} */
  const rate = (name, figure) => {
    const { value, period } = recentRate(history, figure);
    return [partition ? `${name} in partition ${partition}` : name, rateText(value), value === null ? "not measured" : `per second, last ${period}`];
  };
  return [
    rate("Orders", "orders"),
    rate("Trades", "trades"),
    ["Replication, p99", replicate ? millisecondsText(replicate.p99Us) : "–", replicate ? `p50 ${millisecondsText(replicate.p50Us)}` : ""],
    ["Trading", market ? `${countText(trading)} of ${countText(market.total)}` : "–", missing.length ? "instruments that are known" : "instruments", state.level === "down" || missing.length > 0],
    ["Connected", countText(connected), `of ${countedText(sessions.total, "session")}${isAnySilent ? " that are known" : ""}`, isAnySilent],
    ["Nodes ready", `${ready} of ${nodes.length}`, partitions ? `in ${partitions.length} partitions` : leader ? `node ${leader.node} leads` : "no leader", ready < nodes.length],
  ];
}

/** @param {any} part a partition @param {any[]} nodes */
function leaderOf(part, nodes) {
  return nodes.find((each) => each.partition === part.partition && each.role === "leader" && each.isReady);
}

/** @param {any} part a partition @param {any[]} nodes */
function tradingIn(part, nodes) {
  const waits = part.comparing.length || part.unread.length;
  return leaderOf(part, nodes) && !waits ? part.tradable ?? 0 : 0;
}

/** @param {{overview: any, place: import("./address.js").Place}} props */
function Partitions({ overview: { partitions, nodes }, place }) {
  if (!partitions) return null;
  /** @param {string} text */
  const bad = (text) => html`<span class="down">${text}</span>`;
  /** @param {any} each */
  const cells = (each) => {
    const leader = leaderOf(each, nodes);
    const lags = Object.values(each.relays).filter(Boolean).map((relay) => Math.max(...relay.sources.map((/** @type {any} */ source) => source.behind_s)));
    const lag = Math.min(...lags);
    const isShown = place.query.partition === String(each.partition);
    return [
      html`<strong>Partition ${each.partition}</strong>${each.partition === 0 && html` <small>home</small>`}`,
      !leader ? bad("away") : each.comparing.length ? bad("compares its cash")
        : each.unread.length ? bad("catches up") : `node ${leader.node} leads`,
      !lags.length ? bad("no answer") : !leader ? "–" : lag < 1 ? "up to date" : bad(`${countText(Math.round(lag))} s behind`),
      each.instruments == null ? "–" : `${countText(tradingIn(each, nodes))} of ${countText(each.instruments)}`,
      html`<a href=${addressOf("", "", { ...place.query, partition: !isShown && String(each.partition) })}>${isShown ? "show all" : "show only this one"}</a>`,
    ];
  };
  return html`
    <${Panel} title="Partitions" kind="whole">
      <${Table} caption="Partitions" heads=${["Partition", "State", "Relay", "Instruments trading#", "~Charts"]} rows=${partitions} cells=${cells} />
    <//>
  `;
}

/** @param {{processes: any[], gateways: any[], parts: any[]}} props */
function Processes({ processes, gateways, parts }) {
  /** @param {any} each a process without a problem */
  const stateOf = (each) => {
    if (each.waits) return "waits as a spare";
    if (!each.partner) return each.canHaveSpare ? "ready, no spare configured" : "ready";
    const hasSpare = processes.some((other) => other.name === each.partner && other.waits);
    return hasSpare ? "serves" : html`<span class="down">serves without a spare</span>`;
  };
  /** @param {any} each */
  const cells = (each) => {
    const found = gateways.find((gateway) => gateway.name === each.name);
    return [
      html`<strong title=${each.task}>${each.name}</strong>`, each.title.replace(/^(an?|the) /, ""),
      each.problem ? html`<span class="down">${each.problem}</span>` : stateOf(each),
      found?.sessions == null ? "–" : html`<a href=${addressOf("sessions", "", { find: each.name })}>${countText(found.connected)} of ${countText(found.sessions)}</a>`,
    ];
  };
  return html`
    <${Panel} title="Processes" kind="wrapping">
      <${Table} caption="Processes" heads=${["Process", "~Kind", "State", "Sessions connected#"]} rows=${processes} cells=${cells} />
      ${parts.length > 0 && html`<${Table} caption="Parts of the post-trade process" heads=${["Post-trade part", "State", "~Last event#", "Events behind#"]}
        rows=${parts} cells=${(/** @type {any} */ each) => [
          html`<strong>${each.name}</strong><${Partition} row=${each} />`, each.problem ? html`<span class="down">${each.problem}</span>` : "ready",
          ...[each.eventSeq, each.behind].map((count) => (count == null ? "–" : countText(count))),
        ]} />`}
    <//>
  `;
}

/** @param {{rows: any[] | null, mayAct: boolean}} props */
function Stopped({ rows, mayAct }) {
  if (!rows?.length) return null;
  return html`
    <${Panel} title="Stopped" kind="whole marked">
      <${Table} caption="Trading restrictions" heads=${["Who", "Name", "Instrument", "Status", ...(mayAct ? ["Action#"] : [])]}
        rows=${rows} keyOf=${(/** @type {any} */ each) => `${each.scope} ${each.name} ${each.symbol} ${each.set_by}`}
        cells=${(/** @type {any} */ each) => [
          each.scope, html`<${Party} scope=${each.scope} name=${each.name} />`, each.symbol || "all",
          html`<span class="state halted">${words(each.status)}</span>${each.set_by && " by the firm"}`,
          ...(mayAct ? [html`<button type="button" onClick=${() => ask(reinstate(each))}>Reinstate<span class="hidden"> ${each.scope} ${each.name}</span></button>`] : []),
        ]} />
    <//>
  `;
}

/** @param {{calls: any}} props */
function Calls({ calls }) {
  if (!calls?.total) return null;
  /** @param {string | null} time */
  const moment = (time) => (time ? shownTime(time) : "–");
  return html`
    <${Panel} title="Margin calls" kind="whole marked">
      <${Table} caption="Accounts that have a margin call and may only reduce positions" heads=${["Account", "Reason", "Equity#", "Margin#", "Due#", zoned("Since"), "Liquidation from"]}
        rows=${calls.rows} keyOf=${(/** @type {any} */ each) => inPartition(each, each.account)}
        cells=${(/** @type {any} */ each) => [
          html`<${Party} scope="account" name=${each.account} /> <small>${each.firm}</small><${Partition} row=${each} />`, html`<span class="state halted">${each.reason}</span>`,
          moneyText(toUnits(each.equity)), dueText(toUnits(each.maintenance)), dueText(toUnits(each.amount)),
          moment(each.since), moment(each.deadline),
        ]} />
      ${calls.total > calls.rows.length && html`<p class="count">${calls.rows.length} of ${countedText(calls.total, "call")}. <code>exchange risk calls</code> lists all.</p>`}
    <//>
  `;
}

/** @param {{changes: any, mayAct: boolean}} props */
function Changes({ changes, mayAct }) {
  if (!changes?.waiting.length) return null;
  return html`
    <${Panel} title="Waiting for four-eyes approval" kind="whole marked wrapping">
      <${Table} caption="Changes that wait" heads=${["~Number", "Change", "Proposed by", "~Reason", "~Time", ...(mayAct ? ["Action#"] : [])]}
        rows=${changes.waiting} keyOf=${(/** @type {any} */ each) => inPartition(each, each.number)}
        cells=${(/** @type {any} */ each) => [
          inPartition(each, each.number),
          html`<strong>${each.change}</strong><${Details} lines=${each.details} />
            ${!each.details && html` <a href=${`/v1/changes/${each.number}${partitionQuery(each)}`} target="_blank">All its lines</a>`}`,
          each.operator, each.reason, namedTime(each.time),
          ...(mayAct ? [html`
            <button type="button" onClick=${() => ask(answerChange(each, true))}>Approve<span class="hidden"> change ${inPartition(each, each.number)}</span></button>
            <button type="button" onClick=${() => ask(answerChange(each, false))}>Reject<span class="hidden"> change ${inPartition(each, each.number)}</span></button>
          `] : []),
        ]} />
    <//>
  `;
}

/** @param {{feed: any}} props */
function Feed({ feed }) {
  return html`
    <${Panel} title="Feed lines" kind="third" foot=${feed ? `${countedText(feed.sequence, "message")}; ${feed.problem ?? "none is missing"}.` : "The market-data process does not answer."}>
      <${Table} caption="Feed lines" heads=${["Line", "Recovered messages#"]}
        rows=${feed?.lines ?? []} cells=${(/** @type {any} */ each) => [each.line, countText(each.missed)]} />
    <//>
  `;
}
