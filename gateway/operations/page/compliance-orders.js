/** The orders of all days in the store, also the finished and the rejected ones. */

import { html } from "../../web/page/vendor/preact-htm.js";
import { countText, countedText, priceText } from "../../web/page/numbers.js";
import { Table } from "../../web/page/table.js";
import { momentText, namedTime, zoned } from "../../web/page/times.js";
import { addressOf, queryText } from "./address.js";
import { Panel, Party, Trouble, useAnswer, words } from "./parts.js";
import { Filters, OF_ORDERS, OF_TIMES, Refresh, inZone, momentOf, only, orderLink, sideOf, typeOf } from "./records.js";

const VIEW = "compliance/orders";

/** @type {import("./records.js").Field[]} */
const FIELDS = [
  ...OF_ORDERS, ["name", "Client order ID"],
  ["status", "Status", "select", [["", "all"], ...["open", "filled", "canceled", "expired", "rejected"].map((status) => [status, status])]],
  ...OF_TIMES,
];

/** @param {{query: Record<string, string>}} props */
export function StoredOrders({ query }) {
  const answer = useAnswer(`/v1/${VIEW}${queryText(inZone(only(query, [...FIELDS.map(([key]) => key), "before"])))}`, 0);
  const { orders = [], gaps = [], next, stored_from_ns: fromNs, stored_to_ns: toNs } = answer.value ?? {};
  /** @param {any} each */
  const cells = (each) => [
    each.order_id ? orderLink(each.order_id) : "–", momentOf(each.time_ns), html`<${Party} scope="account" name=${each.account} />`,
    html`<span class="note" title=${each.name}>${each.name}</span>`, html`<strong>${each.symbol}</strong>`, sideOf(each.side), typeOf(each),
    priceText(each.price), countText(each.quantity), countText(each.filled),
    html`${words(each.status)}${each.reason && each.reason !== each.status && html` <small>${words(each.reason)}</small>`}`,
  ];
  const foot = answer.value && html`
    ${countedText(orders.length, "order")}${next && ", and there are more"}. The store has the events from ${momentText(fromNs / 1e6)} to ${namedTime(toNs / 1e6)}.
    ${gaps.map((/** @type {any} */ gap) => `It lacks those from ${momentText(gap.from_ns / 1e6)} to ${namedTime(gap.to_ns / 1e6)}. `)}
    ${query.before && html`<a href=${addressOf(VIEW, "", { ...query, before: "" })}>Newest orders</a>`}
    ${next && html`<a href=${addressOf(VIEW, "", { ...query, before: next })}>Older orders</a>`}
  `;
  return html`
    <${Filters} key=${queryText(query)} view=${VIEW} what="orders" fields=${FIELDS} query=${query} />
    <${Panel} title="Orders of all days" kind="whole tall" tools=${html`<${Refresh} answer=${answer} what="the orders" />`} foot=${foot}>
      <${Trouble} answer=${answer} />
      ${orders.length
        ? html`<${Table} caption="Orders, the newest first" rows=${orders} cells=${cells} keyOf=${(/** @type {any} */ each) => each.event_seq}
            heads=${["Order", zoned("Entered"), "~Account", "~Client order ID", "Symbol", "Side", "~Type", "Price#", "Shares#", "~Filled#", "~Status"]} />`
        : answer.value && html`<p class="empty">No order matches.</p>`}
    <//>
  `;
}
