"""The state of the whole exchange, read while a browser shows it.

Each part has an age up to which it is shown again, however many look. Whatever a follower knows is
asked of a follower, so that the leader answers one question a second. After a command of an
operator the leader is asked for a moment, because a follower may not have carried it out yet.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgspec

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.server.probe import is_listening
from replicated_exchange.cluster.server.readiness import SILENT, readiness_in
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools.consumer_lags import events_after, position_of
from replicated_exchange.cluster.tools.topology import LAG_S_MAX, Site, Topology, topology
from replicated_exchange.cluster.tools.topology import problems as member_problems
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.audiences import audiences_of, proposals_for
from replicated_exchange.gateway.operations.consensus import Consensus, ConsensusView
from replicated_exchange.gateway.operations.described import described, outcome_text
from replicated_exchange.gateway.operations.health import (
    count_instruments,
    leader_of,
    overall_state,
)
from replicated_exchange.gateway.operations.overview_parts import (
    AuditRow,
    CallRow,
    CallsPart,
    ChangesPart,
    GatewayRow,
    LimitsPart,
    MarketPart,
    NearLimitRow,
    NodeRow,
    NodeState,
    OverviewAnswer,
    PostTradeRow,
    ProcessRow,
    SessionRow,
    SessionsPart,
    SiteRow,
    TopologyPart,
)
from replicated_exchange.gateway.operations.settings import Watched
from replicated_exchange.gateway.session_facts import SessionFacts
from replicated_exchange.gateway.web.page.status import (
    Failovers,
    MarketDataStatus,
    Questions,
    answered,
    feed_lines,
    latency_by_stage,
    now,
)
from replicated_exchange.oms.accounts.limits import IN_MONEY
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.instrument_names import InstrumentNames
from replicated_exchange.oms.queries.node_facts import exchange_facts

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_TIMEOUT_S: Final = 1.0
_NODE_TIMEOUT_S: Final = 0.5
"""Shorter, because a node that is down delays all values by it."""
_CLOSE_ENTRIES: Final = 100
"""A follower that is so few log entries behind is as good as the leader."""
_AFTER_COMMAND_S: Final = 2.0
_BYTES_MAX: Final = 32 << 20
_PROBLEM_LENGTH: Final = 500
_AUDIT_TEXTS: Final = ("time", "operator", "action", "summary", "details", "reason", "outcomeText")
_PAUSE: Final = 10
ROWS_SHOWN: Final = 200
"""Of sessions, instruments and limits. Those that matter come first."""
ACTIONS_SHOWN: Final = 100
NAMES_MAX: Final = 5_000
_NS: Final = 1_000_000_000


class _Part:
    """An answer that is asked for again when it is older than `age_s`. None: no answer.

    `is_long`: it grows with the exchange, and the next question waits ten times as long as it took,
    so that a node has time for others."""

    def __init__(
        self, age_s: float, ask: Callable[[], Awaitable[Any]], *, is_long: bool = False
    ) -> None:
        self._age_s = age_s
        self._ask = ask
        self._is_long = is_long
        self._newest: Any = None
        self._good_until_s = float("-inf")
        self._reading = asyncio.Lock()

    async def read(self) -> Any:
        """The answer."""
        async with self._reading:
            if system.monotonic() >= self._good_until_s:
                # Set before the question: the answer may lack what changes meanwhile.
                begun_s = system.monotonic()
                self._good_until_s = begun_s + self._age_s
                try:
                    self._newest = await self._ask()
                    if self._is_long and self._good_until_s > begun_s:
                        self._good_until_s += _PAUSE * (system.monotonic() - begun_s)
                except aiohttp.ClientError, OSError, ValueError, msgspec.MsgspecError:
                    self._newest = None
        return self._newest

    def forget(self) -> None:
        """Something has changed: ask again."""
        self._good_until_s = float("-inf")


class Overview:
    """`read` answers a request; `watch` runs as long as the process."""

    def __init__(
        self,
        cluster: Questions,
        node_ids: Collection[int],
        processes: Sequence[Watched],
        processes_now: Callable[[], Sequence[Watched] | None],
        marketdata: Sequence[Address],
        dates: Dates,
        company_names: Mapping[str, str] | None = None,
    ) -> None:
        self._dates = dates
        self._cluster = cluster
        self._node_ids = node_ids
        self._members = topology((), sorted(node_ids))
        self._failovers = Failovers(cluster)
        self.watch = self._failovers.watch
        self._http: aiohttp.ClientSession | None = None
        self._follower: int | None = None
        self._leader_until_s = 0.0
        self._nodes = _Part(1.0, self._ask_nodes)
        self._consensus = _Part(0.4, ConsensusView(cluster, node_ids).read)
        self._market = _Part(1.0, lambda: catalog.MARKET.ask(self._ask), is_long=True)
        names = InstrumentNames(lambda question: self._ask(*question), company_names or {})
        self._names = _Part(2.0, names.read)
        self._statuses = _Part(2.0, lambda: catalog.STATUSES.ask(self._ask))
        self._proposals = _Part(2.0, lambda: catalog.PROPOSALS.ask(self._ask))
        self._calls = _Part(2.0, lambda: catalog.CALLS.ask(self._ask, 0))
        self._audit = _Part(2.0, self._ask_audit)
        self._limits = _Part(10.0, self._ask_limits, is_long=True)
        self._accounts = _Part(30.0, self._ask_accounts, is_long=True)
        self._feed = _Part(2.0, lambda: self._ask_feed(marketdata))
        self._file = _Part(2.0, lambda: asyncio.to_thread(processes_now))
        self._follow(processes)
        self._actions: dict[str, AuditRow] = {}
        """The rows of the audit list by their source, because few of them change."""

    def _follow(self, processes: Sequence[Watched]) -> None:
        self._processes = processes
        self._sessions = {
            each.name: _Part(2.0, partial(self._get, each.http, "/sessions"), is_long=True)
            for each in processes
            if each.has_sessions
        }
        self._problems = [_Part(1.0, partial(self._ask_problem, each.http)) for each in processes]
        self._listening = {
            each.name: _Part(1.0, partial(is_listening, each.http))
            for each in processes
            if each.is_optional
        }
        self._post_trade = [
            _Part(1.0, partial(self._get, each.http, "/status"))
            for each in processes
            if each.has_parts
        ]
        self._relays = {
            each.name: _Part(1.0, partial(self._get, each.http, "/status"))
            for each in processes
            if each.is_relay
        }

    async def start(self) -> None:
        """Be ready to ask."""
        self._http = aiohttp.ClientSession(
            connector=tcp_connector(), timeout=aiohttp.ClientTimeout(total=_TIMEOUT_S)
        )

    async def close(self) -> None:
        """End all connections."""
        if self._http is not None:
            await self._http.close()

    def on_command(self) -> None:
        """An operator has changed something."""
        self._leader_until_s = system.monotonic() + _AFTER_COMMAND_S
        for part in (self._market, self._statuses, self._proposals, self._audit, self._calls):
            part.forget()

    async def symbols(self) -> list[str] | None:
        """The instruments of the exchange; None when no node answers."""
        market = await self._market.read()
        return None if market is None else [each["symbol"] for each in market["instruments"]]

    async def limits_of(self, scope: int, name: str) -> dict[str, int] | None:
        """The limits in force; None unless the firm or account exists and is counted. Raises
        ApiError without an answer."""
        try:
            facts = await catalog.LIMITS.query(
                self._cluster.query, scope, name, timeout_s=_TIMEOUT_S
            )
        except (TimeoutError, ValueError) as error:
            raise ApiError(Code.EXCHANGE_AWAY) from error
        return facts.get("limits")

    async def names(self) -> dict[str, list[str]]:
        """The possible targets of an action. `partial` has the kinds of which there are more."""
        accounts = await self._accounts.read() or []
        sessions = await asyncio.gather(*(part.read() for part in self._sessions.values()))
        found = {
            "firm": sorted({each["firm"] for each in accounts[:NAMES_MAX]}),
            "account": [each["account"] for each in accounts],
            "session": [*dict.fromkeys(_name(row) for rows in sessions for row in rows or ())],
            "symbol": await self.symbols() or [],
        }
        more = [kind for kind, names in found.items() if len(names) > NAMES_MAX]
        more += ["firm"] * ("account" in more)
        return {kind: names[:NAMES_MAX] for kind, names in found.items()} | {"partial": more}

    async def node(self, node_id: int) -> NodeStatus | None:
        """The whole status of a node; None if it does not answer."""
        found: NodeStatus | None = (await self._nodes.read() or {}).get(node_id)
        return found

    async def consensus(self) -> Consensus:
        """The logs of the nodes, and the recent elections."""
        found: Consensus = await self._consensus.read()
        return found

    async def connections(self, session: str) -> list[dict[str, Any]]:
        """The rows that the gateways have for a session, each with the name of its gateway."""
        parts = self._sessions
        answers = await asyncio.gather(*(part.read() for part in parts.values()))
        return [
            {"gateway": gateway, **row}
            for gateway, rows in zip(parts, answers, strict=True)
            for row in rows or ()
            if _name(row) == session
        ]

    async def read(
        self, find: str = "", session: str = "", action: str = "", role: int = UserRole.VIEWER
    ) -> OverviewAnswer:
        """Everything that `role` may see; of the instruments those whose symbol starts with `find`,
        and of the sessions and the actions of operators those that have each word of `session` and
        of `action`."""
        if (present := await self._file.read()) and present != self._processes:
            self._follow(present)
        processes, session_parts, probes = self._processes, self._sessions, self._listening
        (nodes, *problems), post_trade, listening = await asyncio.gather(
            asyncio.gather(*(part.read() for part in (self._nodes, *self._problems))),
            asyncio.gather(*(part.read() for part in self._post_trade)),
            asyncio.gather(*(part.read() for part in probes.values())),
        )
        absent = {name for name, listens in zip(probes, listening, strict=True) if not listens}
        nodes = nodes or {}
        (
            market,
            statuses,
            proposals,
            audit,
            limits,
            calls,
            feed,
            names,
            *sessions,
        ) = await asyncio.gather(
            *(
                part.read()
                for part in (
                    *(self._market, self._statuses, self._proposals, self._audit),
                    *(self._limits, self._calls, self._feed, self._names),
                    *session_parts.values(),
                )
            )
        )
        leader = leader_of(nodes)
        by_gateway = dict(zip(session_parts, sessions, strict=True))
        for each in processes:  # only one of a pair has the sessions
            if by_gateway.get(each.partner or "") is not None and by_gateway[each.name] is None:
                del by_gateway[each.name]
        shown = []
        for each, problem in zip(processes, problems, strict=True):
            if each.name in absent:
                del by_gateway[each.name]
            else:
                shown.append(_process(each, problem))
        readable = [row for audience, row in audit or () if audience.includes(role)]
        actions = _with_words(readable, action, _AUDIT_TEXTS)
        if nodes:
            self._members = topology(nodes.values(), self._node_ids)
        else:  # the page keeps the part of each node, and drops all figures
            observers = [each["node_id"] for each in self._members["observers"]]
            self._members = topology((), self._node_ids, observers)
        members = self._members
        found: OverviewAnswer = {
            "timestamp": now(),
            "timeZone": str(self._dates.calendar.zone),
            "nodes": [
                _node_row(_node(node_id, nodes.get(node_id), leader), members)
                for node_id in sorted(self._node_ids)
            ],
            "topology": _topology(members),
            "failovers": list(self._failovers.rows),
            "latency": latency_by_stage(leader),
            "feed": None if feed is None else feed_lines(feed),
            "gateways": [_gateway(name, rows) for name, rows in by_gateway.items()],
            "processes": shown,
            "postTrade": [
                row for each in post_trade if each for row in _post_trade_parts(each, leader)
            ],
            "sessions": _sessions(by_gateway, session.upper()),
            "market": None
            if market is None
            else _market(market, find.upper(), statuses, names or {}),
            "stopped": statuses,
            "changes": None if proposals is None else _changes(proposals_for(role, proposals)),
            "limits": limits,
            "audit": None if audit is None else actions[:ACTIONS_SHOWN],
            "auditCount": {"total": len(readable), "found": len(actions)},
            "calls": None if calls is None else _calls(calls),
        }
        if relays := self._relays:
            answers = await asyncio.gather(*(part.read() for part in relays.values()))
            found["relays"] = dict(zip(relays, answers, strict=True))
            partition = exchange_facts(leader or {}).get("partition")
            found["comparing"] = partition.get("comparing", []) if partition else []
            found["unread"] = partition.get("unread", []) if partition else []
        found["state"] = overall_state(found)
        return found

    # --- questions ---

    async def _ask_nodes(self) -> dict[int, NodeStatus]:
        node_ids = sorted(self._node_ids)
        answers = await asyncio.gather(
            *(
                self._cluster.query("node", ("status",), timeout_s=_NODE_TIMEOUT_S, node_id=node_id)
                for node_id in node_ids
            ),
            return_exceptions=True,
        )
        found = answered(node_ids, answers)
        last = max((int(each["last_log_index"]) for each in found.values()), default=0)
        self._follower = next(
            (
                node_id
                for node_id, each in found.items()
                if each["role"] != "leader" and last - each["applied_index"] <= _CLOSE_ENTRIES
            ),
            None,
        )
        return found

    async def _ask(self, question: str, *values: int | str) -> Any:
        """Facts about the exchange from one node."""
        is_soon = system.monotonic() < self._leader_until_s
        node_id = None if is_soon else self._follower
        return await self._cluster.query(
            "node", (question, *values), timeout_s=_TIMEOUT_S, node_id=node_id
        )

    async def _ask_audit(self) -> list[tuple[Audience, AuditRow]]:
        """The newest action comes first."""
        actions = [Action(*each) for each in await catalog.AUDIT.ask(self._ask)]
        known, keys = self._actions, [*map(repr, actions)]
        self._actions = {
            key: known.get(key) or _action(each) for key, each in zip(keys, actions, strict=True)
        }
        return [*zip(audiences_of(actions), map(self._actions.__getitem__, keys), strict=True)][
            ::-1
        ]

    async def _ask_problem(self, address: Address) -> str:
        """Why a process is not ready; "" if it is."""
        async with self._request(address, "/readyz") as response:
            if response.status == 200:
                return ""
            body = await response.content.read(_BYTES_MAX)
            return reason_in(body) or f"status {response.status}"

    async def _ask_accounts(self) -> list[answers.AccountRow]:
        found: list[answers.AccountRow] = []
        while True:
            facts = await catalog.ACCOUNTS.ask(self._ask, len(found))
            found += facts["accounts"]
            if not facts["accounts"] or len(found) >= min(facts["total"], NAMES_MAX + 1):
                return found

    async def _ask_limits(self) -> LimitsPart:
        """Accounts near a limit, from all pages; the node serves others between two pages."""
        found: list[answers.NearLimit] = []
        first = 0
        while True:
            facts = await catalog.NEAR_LIMITS.ask(self._ask, first)
            found += facts["near"]
            first = facts["next"]
            if not first or len(found) >= ROWS_SHOWN:
                found.sort(key=lambda one: -int(one["used_bps"]))
                near = [_near(one) for one in found[:ROWS_SHOWN]]
                part: LimitsPart = {"isCounted": facts["is_counted"], "near": near}
                if first or len(found) > ROWS_SHOWN:
                    part["hasMore"] = True
                return part

    def _request(self, address: Address, path: str) -> AbstractAsyncContextManager[Any]:
        assert self._http is not None, "start() comes first"
        host = "127.0.0.1" if address.host == "0.0.0.0" else address.host
        return self._http.get(f"http://{host}:{address.port}{path}", allow_redirects=False)

    async def _ask_feed(self, addresses: Sequence[Address]) -> MarketDataStatus | None:
        """The status of a market-data process, of a ready one if there is any."""
        parts = (_Part(0.0, partial(self._get, each, "/status")) for each in addresses)
        statuses: list[MarketDataStatus | None] = await asyncio.gather(
            *(part.read() for part in parts)
        )
        return max(filter(None, statuses), key=lambda status: status["ready"], default=None)

    async def _get(self, address: Address, path: str) -> Any:
        """JSON of another process."""
        async with self._request(address, path) as response:
            body = await response.content.read(_BYTES_MAX)
            if response.status != 200:
                raise ValueError(f"status {response.status}")
            while not response.content.at_eof() and len(body) < _BYTES_MAX:
                body += await response.content.read(_BYTES_MAX - len(body))
            return msgspec.json.decode(body)


# --- what the page shows of the answers -----------------------------------------------------------


def _calls(facts: answers.Calls) -> CallsPart:
    rows: list[CallRow] = [
        {
            "account": each["account"],
            "firm": each["firm"],
            "reason": each["reason"],
            "equity": money_text(each["equity"]),
            "maintenance": money_text(each["maintenance"]),
            "amount": money_text(each["amount"]),
            "since": time_text(each["since_ns"]),
            "deadline": time_text(each["deadline_ns"]) if each["deadline_ns"] else None,
        }
        for each in sorted(facts["calls"], key=lambda each: (each["since_ns"], each["account"]))
    ]
    return {"total": facts["total"], "rows": rows}


def _with_words[Row: Mapping[str, object]](
    rows: list[Row], text: str, keys: Sequence[str]
) -> list[Row]:
    """The rows that have each word of a text under one of these keys, in any case."""
    words = text.upper().split()
    if not words:
        return rows
    texts = ((row, " ".join(str(row[key] or "") for key in keys).upper()) for row in rows)
    return [row for row, whole in texts if all(word in whole for word in words)]


def reason_in(body: bytes) -> str:
    """The answer of /readyz as a part of a sentence. Market data answers with JSON, and the
    post-trade process with a line for each of its parts."""
    text = body.decode(errors="replace")
    with suppress(msgspec.DecodeError):
        if isinstance(found := msgspec.json.decode(text), dict):
            text = str(found.get("reason") or found.get("detail") or "")
    lines = (line.strip().removesuffix(".") for line in text.splitlines())
    return "; ".join(filter(None, lines))[:_PROBLEM_LENGTH]


def _process(process: Watched, problem: str | None) -> ProcessRow:
    """`problem` is None for a process that does not answer."""
    answer = SILENT if problem is None else readiness_in(problem)
    return {
        "name": process.name,
        "title": process.title,
        "task": process.task,
        "takesOrders": process.takes_orders,
        "answers": not answer.is_silent,
        "problem": None if answer.is_well else answer.predicate,
        "canHaveSpare": process.can_have_spare,
        "partner": process.partner,
        "waits": answer.can_take_over,
    }


def _events_behind(name: str, part: Any, leader: NodeStatus | None) -> int | None:
    if part.get("is_starting"):
        return None
    if leader and (position := position_of(name, part)) is not None:
        return events_after(position, leader)
    behind: int | None = part.get("behind")
    return behind


def _has_bug(part: Mapping[str, object]) -> bool:
    """A post-trade process of release 1652e47a or earlier sends only the sentence."""
    if "has_bug" in part:
        return bool(part["has_bug"])
    return str(part["problem"]).startswith(bugs.MARK)


def _post_trade_parts(status: Any, leader: NodeStatus | None) -> list[PostTradeRow]:
    return [
        {
            "name": name,
            "eventSeq": part.get("event_seq"),
            "behind": _events_behind(name, part, leader),
            "problem": part["problem"] or part.get("alert"),
            "hasBug": _has_bug(part),
        }
        for name, part in status["parts"].items()
    ]


def _node(node_id: int, status: NodeStatus | None, leader: NodeStatus | None) -> NodeState:
    is_short = leader is not None and node_id in leader["short_disks"]
    if status is None:
        return {
            "node": node_id,
            "role": None,
            "isReady": False,
            "warnings": [],
            "isShortOfDisk": is_short,
        }
    offsets = {} if leader is None else leader["clock_offset_ms"]
    lost = exchange_facts(status).get("lost_history")
    of_loss = lost.get("text") if lost else None
    is_leader = leader is not None and node_id == leader["node_id"]
    further_warnings = (
        status.get("clock_warning"),
        status.get("disk_warning"),
        status.get("snapshot_problem"),
        status.get("signer_warning"),
    )
    state: NodeState = {
        "node": node_id,
        "role": status["role"],
        "isReady": leader is not None and _is_ready(status, leader),
        "isShortOfDisk": is_short,
        "term": status["term"],
        "logIndex": status["last_log_index"],
        "lagEntries": max(0, (leader or status)["last_log_index"] - status["last_log_index"]),
        "diskFreeBytes": status["disk_free_bytes"],
        "clockOffsetMs": 0 if is_leader else offsets.get(str(node_id)),
        "uptimeS": int(status["uptime_s"]),
        "lostHistory": of_loss or "",
        "warnings": [
            *(each for each in status["warnings"] if each != of_loss),
            *filter(None, further_warnings),
        ],
    }
    if not of_loss:
        del state["lostHistory"]
    return state


def _is_ready(status: NodeStatus, leader: NodeStatus) -> bool:
    if status is leader:
        return bool(status["ready"])
    has_caught_up = status["may_vote"] or status["role"] == "observer"
    return bool(has_caught_up and status["leader_id"] == leader["node_id"])


def _node_row(state: NodeState, members: Topology) -> NodeRow:
    node_id = state["node"]
    site = next((each["name"] for each in members["sites"] if node_id in each["nodes"]), None)
    return {**state, "isVoter": node_id in members["voters"], "site": site}


def _topology(members: Topology) -> TopologyPart:
    witness = members["witness"]
    return {
        "epoch": members["epoch"],
        "activeRules": members["active_rules"],
        "newestRules": members["newest_rules"],
        "observers": [
            {
                "node": each["node_id"],
                "source": each["source_id"],
                "connected": each["connected"],
                "lagEntries": each["lag_entries"],
                "lagS": each["lag_s"],
            }
            for each in members["observers"]
        ],
        "sites": [_site(each) for each in members["sites"]],
        "witness": {"answers": witness["reachable"], "site": witness["site"] or None}
        if witness
        else None,
        "lagSMax": LAG_S_MAX,
        "problems": [
            {"title": title, "text": f"{text}."} for title, text in member_problems(members)
        ],
    }


def _site(site: Site) -> SiteRow:
    row: SiteRow = {
        "name": site["name"],
        "nodes": site["nodes"],
        "isActive": site["is_active"],
        "connected": site["connected"],
        "lagEntries": site["lag_entries"],
        "lagS": site["lag_s"],
    }
    if site.get("only_reads"):
        row["onlyReads"] = True
    return row


def _gateway(name: str, rows: Sequence[SessionFacts] | None) -> GatewayRow:
    """`sessions` is None for one that does not answer."""
    connected = None if rows is None else sum(bool(row.get("peer")) for row in rows)
    return {"name": name, "sessions": None if rows is None else len(rows), "connected": connected}


def _name(row: Mapping[str, object]) -> str:
    """Of a session, as gateways of each protocol call it."""
    return str(row.get("comp_id") or row.get("username") or row.get("session"))


def _sessions(by_gateway: Mapping[str, Any], find: str) -> SessionsPart:
    """The one named `find` first, then those with a connection."""
    rows: list[SessionRow] = [
        {
            "gateway": gateway,
            "session": _name(row),
            "account": row.get("account") or "",
            "state": row.get("state") or "ready",
            "peer": row.get("peer"),
            "unanswered": row.get("unanswered") or row.get("backlog") or 0,
        }
        for gateway, found in by_gateway.items()
        for row in found or ()
    ]
    fitting = _with_words(rows, find, ("session", "account", "gateway", "state", "peer"))
    fitting.sort(key=lambda row: (row["session"].upper() != find, row["peer"] is None))
    return {"total": len(rows), "found": len(fitting), "rows": fitting[:ROWS_SHOWN]}


def _market(
    market: answers.Market,
    find: str,
    stopped: Sequence[answers.Status] | None,
    names: Mapping[str, str],
) -> MarketPart:
    """The instrument named `find` comes first, then those that do not trade."""
    rows = market["instruments"]
    states: dict[str, int] = {}
    for row in rows:
        states[row["trading_state"]] = states.get(row["trading_state"], 0) + 1
    found = [row for row in rows if row["symbol"].upper().startswith(find)]
    found.sort(key=lambda row: (row["symbol"].upper() != find, row["trading_state"] == "TRADING"))
    next_phase = market["next_phase"]
    return {
        "total": len(rows),
        "found": len(found),
        "states": states,
        **count_instruments(rows, stopped),
        "phase": market["phase"],
        "nextPhase": {"time": _time(next_phase[0]), "phase": next_phase[1]} if next_phase else None,
        "rows": [
            {
                "symbol": row["symbol"],
                "name": names.get(row["symbol"], ""),
                "state": row["trading_state"],
                "reason": row["reason"],
                "isHeld": row["is_held"],
                "last": money_text(row["last_price"]) if row["last_price"] else None,
                "volume": row["day"]["volume"],
            }
            for row in found[:ROWS_SHOWN]
        ],
    }


def _changes(proposals: answers.Proposals) -> ChangesPart:
    return {
        "approvals": proposals["approvals"],
        "waiting": [
            {
                "number": one["number"],
                "operator": one["operator"],
                "time": _time(one["time_ns"]),
                "change": one["command"],
                "details": one["details"],
                "reason": one["reason"],
            }
            for one in proposals["waiting"]
        ],
    }


def _near(one: answers.NearLimit) -> NearLimitRow:
    is_money = one["limit"] in IN_MONEY
    used, most = one["used"], one["most"]
    return {
        "scope": one["scope"],
        "name": one["name"],
        "limit": one["limit"],
        "used": money_text(used) if is_money else str(used),
        "most": money_text(most) if is_money else str(most),
        "usedPercent": one["used_bps"] / 100,
    }


def _action(action: Action) -> AuditRow:
    row = described(action)
    return {
        "time": _time(action.time_ns),
        "operator": row["operator"],
        "certificate": row["certificate"],
        "action": row["action"],
        "details": row["details"],
        "reason": row["reason"],
        "summary": row["summary"],
        "addedBy": row["added_by"],
        "outcome": row["outcome"],
        "outcomeText": outcome_text(row),
    }


def _time(time_ns: int) -> str:
    moment = datetime.fromtimestamp(time_ns / _NS, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
