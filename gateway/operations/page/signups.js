/** Invitation codes, and the customers who have signed up. */

import { html, useState } from "../../web/page/vendor/preact-htm.js";
import { notify } from "../../web/page/notices.js";
import { countText, countedText, direction, moneyText } from "../../web/page/numbers.js";
import { messageOf, requestOnce } from "../../web/page/requests.js";
import { Table } from "../../web/page/table.js";
import { momentText, namedTime, zoned } from "../../web/page/times.js";
import { ask } from "./actions.js";
import { addressOf, queryText } from "./address.js";
import { POLL_MS, Panel, Party, Trouble, useAnswer } from "./parts.js";
import { reload } from "./state.js";

const AT = "/v1/signups";
const CODES_PER_PAGE = 500; // oms/queries/signup.py has the same
const CUSTOMERS_PER_PAGE = 200; // oms/queries/cohorts.py has the same
/** @type {Record<string, string>} */
const MODES = { open: "Sign-up is open to everybody.", invitation: "Sign-up needs a code.", closed: "Sign-up is closed, so no code works." };

/** @type {import("./actions.js").Action} */
const INVITE = {
  title: "New invitation code",
  text: "One code can admit a whole class. Each person gets an account. The note and the reason are kept for ever, so they must name no person.",
  button: "Make the code",
  path: `${AT}/codes`,
  fields: [
    { name: "uses", label: "Persons", number: "count" },
    { name: "days", label: "Days of validity", number: "count" },
    { name: "ranking", label: "Ranking", options: [["no", "none"], ["yes", "they see each other's results, without names"]] },
    { name: "note", label: "Note (optional)", isOptional: true, hint: "course of May" },
  ],
  first: { days: "30" },
  body: ({ uses, days, ranking, note }) => ({ uses: Number(uses), days: Number(days), ranking: ranking === "yes", note }),
};

/** @param {string} id @returns {import("./actions.js").Action} */
const revoke = (id) => ({
  title: `Revoke code ${id}`,
  text: "Nobody can sign up with it any more, also not with a link that was sent already. Its customers and their ranking stay.",
  button: "Revoke",
  path: `${AT}/revocations`,
  body: () => ({ id }),
});

/** @param {string | undefined} text */
const offsetIn = (text) => Math.max(0, Math.floor(Number(text)) || 0);

/** @param {{query: Record<string, string>, name: string, size: number, total: number}} props `name` is the parameter with the offset */
function Pages({ query, name, size, total }) {
  const first = offsetIn(query[name]);
  /** @param {number} offset @param {string} text */
  const link = (offset, text) => html` <a href=${addressOf("signups", "", { ...query, [name]: offset })}>${text}</a>`;
  return html`${first > 0 && link(Math.max(0, first - size), "Previous page")}${first + size < total && link(first + size, "Next page")}`;
}

/** @param {import("./parts.js").ViewProps} props */
export function Signups({ mayAct, seesAlerts, place: { query } }) {
  const answer = useAnswer(AT + queryText({ first: offsetIn(query.codes) }), POLL_MS, AT);
  const [made, setMade] = useState(/** @type {any} */ (null));
  if (!answer.value) return html`<${Trouble} answer=${answer} />`;
  const { mode, accounts, max_accounts: most, cash, invitations, total } = answer.value;
  if (mode === "off") return html`<p class="empty whole">Customers cannot sign up at this exchange. The table [signup] in exchange.toml turns that on.</p>`;
  /** @param {any} each */
  const cells = (each) => [
    html`<a href=${addressOf("signups", "", { code: each.id })} title="Show its customers">${each.id}</a>`,
    html`<bdi>${each.note}</bdi>`,
    html`<span class=${`state ${each.is_usable ? "" : "halted"}`}>${each.is_usable ? "usable" : each.used < each.uses ? "ended" : "used up"}</span>`,
    `${countText(each.used)} of ${countText(each.uses)}`,
    momentText(each.end_s * 1_000),
    each.account ? html`team <bdi>${each.team || each.account}</bdi>` : each.has_ranking
      ? html`an account, with <a href=${addressOf("signups", "", { code: each.id, order: "result" })}>ranking</a>` : "an account",
    mayAct && each.is_usable && html`<button type="button" aria-label=${`Revoke ${each.id}`} onClick=${() => ask(revoke(each.id))}>Revoke</button>`,
  ];
  const tools = mayAct && html`<button type="button" class="primary" onClick=${() => ask({ ...INVITE, onDone: setMade })}>New code</button>`;
  const foot = html`
    ${MODES[mode]} It has opened ${countText(accounts)} of at most ${countedText(most, "account")}. A new one gets ${moneyText(cash)}.
    <${Pages} query=${query} name="codes" size=${CODES_PER_PAGE} total=${total} />
  `;
  return html`<div class="view">
    <${Trouble} answer=${answer} />
    ${made && html`<${NewCode} made=${made} waits=${made.change && !invitations.some((/** @type {any} */ each) => each.id === made.id)} />`}
    <${Panel} title="Invitation codes" kind="whole" tools=${tools} foot=${foot}>
      ${total ? html`
        <${Table} caption="Invitation codes" heads=${["Id", "Note", "~Status", "Used#", `~${zoned("Until")}`, "~Gives", "#"]}
          rows=${invitations} cells=${cells} keyOf=${(/** @type {any} */ each) => each.id} />
      ` : html`<p class="empty">There is no code.</p>`}
    <//>
    <${Customers} key=${query.code} query=${query} isStaff=${mayAct || seesAlerts} />
  </div>`;
}

/** @param {{made: {code: string, link: string, change: number | null}, waits: boolean}} props */
function NewCode({ made: { code, link, change }, waits }) {
  const copy = () => navigator.clipboard.writeText(link).then(() => notify("good", "The link is copied."), (error) => notify("bad", messageOf(error)));
  return html`
    <${Panel} title="Your new code" kind="whole new-code" tools=${navigator.clipboard && html`<button type="button" onClick=${copy}>Copy the link</button>`}
      foot=${`It is shown only now.${waits ? ` It works once a second operator has approved change ${change}.` : ""}`}>
      <p role="status"><strong>${code}</strong></p>
      <p><code>${link}</code></p>
    <//>
  `;
}

/**
 * Addresses are read only at a click, so that each line of the access log stands for one.
 * @param {{query: Record<string, string>, isStaff: boolean}} props
 */
function Customers({ query, isStaff }) {
  const [isNamed, setIsNamed] = useState(false);
  const [found, setFound] = useState(/** @type {any} */ (null));
  const page = queryText({ code_id: query.code, order: query.order, first: offsetIn(query.first) });
  const answer = useAnswer(`${AT}/${isNamed ? "addresses" : "customers"}${page}`, isNamed ? 0 : POLL_MS);
  const { customers = [], total, can_rank: canRank } = found ?? answer.value ?? {};
  const hasAddresses = isNamed || found !== null;
  const isByResult = query.order === "result" && !found;
  /** @param {any} event */
  const search = (event) => {
    event.preventDefault();
    requestOnce("POST", `${AT}/search`, { email: event.target.email.value }).then(setFound, (error) => notify("bad", messageOf(error)));
  };
  /** @param {any} each */
  const cells = (each) => [
    ...(isByResult ? [each.rank ?? ""] : []),
    ...(hasAddresses ? [each.email ?? html`<span class="muted" title="The customer gets no mail there. A search for the address still finds the account.">not stored</span>`] : []),
    each.account ? html`<${Party} scope="account" name=${each.account} />` : each.user,
    each.alias,
    each.code_id && html`<a href=${addressOf("signups", "", { code: each.code_id })}><bdi>${each.note || each.code_id}</bdi></a>`,
    each.joined_s === null ? "" : momentText(each.joined_s * 1_000),
    countText(each.keys),
    each.value === null ? "" : moneyText(each.value),
    countText(each.resets),
    each.is_closed ? html`<span class="state halted">closed</span>`
      : each.result !== null && html`<span class=${direction(each.result)}>${moneyText(each.result, true)}</span>`,
  ];
  const tools = isStaff && html`
    <form onSubmit=${search}>
      <input type="search" name="email" aria-label="Find a mail address" placeholder="Find a mail address" required maxlength="254"
        autocomplete="off" spellcheck=${false} onInput=${() => setFound(null)} />
    </form>
    ${isNamed && html`<button type="button" onClick=${reload}>Refresh</button>`}
    <button type="button" onClick=${() => setIsNamed(!isNamed)}>${isNamed ? "Hide" : "Show"} addresses</button>
  `;
  const foot = found ? !total && "No customer has this address. A sign-up counts once its link has been used." : answer.value && html`
    ${countedText(total, "customer")}, ${isByResult ? "the best result" : "the newest"} first. A result counts from the last reset.${isNamed && ` The values are of ${namedTime(answer.timeMs)}.`}
    <${Pages} query=${query} name="first" size=${CUSTOMERS_PER_PAGE} total=${total} />
    ${canRank && html` <a href=${addressOf("signups", "", { code: query.code, order: isByResult ? "" : "result" })}>${isByResult ? "Newest first" : "Order by result"}</a>`}
    ${query.code && html` <a href=${addressOf("signups")}>All customers</a>`}
  `;
  return html`
    <${Panel} title=${query.code && !found ? `Customers of code ${query.code}` : "Customers"} kind="whole tall" tools=${tools} foot=${foot}>
      <${Trouble} answer=${answer} />
      <${Table} caption="Customers" rows=${customers} cells=${cells} keyOf=${(/** @type {any} */ each) => each.user}
        heads=${[...(isByResult ? ["Rank"] : []), ...(hasAddresses ? ["Address"] : []), "Account", "Ranked as", "~Code", `~${zoned("Signed up")}`, "~API keys#", "~Value#", "Resets#", "Result#"]} />
    <//>
  `;
}
