"""The page of a drill: one HTML file without scripts, with the answer times, the faults, the
elections and the roles of the nodes on one axis."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from html import escape
from itertools import pairwise
from typing import Final

from replicated_exchange.harness.drill.faults import Incident
from replicated_exchange.harness.drill.observer import AWAY, RoleChange
from replicated_exchange.harness.drill.result import Result
from replicated_exchange.harness.trading.ledger import answered_request

_WIDTH: Final = 1100
_LEFT, _RIGHT = 64, _WIDTH - 12
_TOP, _BOTTOM = 46, 306
"""The plot of the answer times. The labels of the faults stand above it."""
_LANE: Final = 22
_FASTEST_MS: Final = 0.3
_STYLE: Final = """
:root { color-scheme: light dark; --text: #1c2128; --muted: #5d6673; --line: #d9dde3;
  --back: #fff; --answer: #1f63c6; --fault: #e08600; --good: #137244; --bad: #c62d3a;
  --term: #6f42c1; --follower: #dde2e8; }
@media (prefers-color-scheme: dark) { :root { --text: #e6e9ee; --muted: #9aa4b2; --line: #333a44;
  --back: #14171c; --answer: #6aa9ff; --good: #4cc38a; --bad: #ff7b84; --term: #b69cff;
  --follower: #333a44; } }
body { background: var(--back); color: var(--text); font: 14px/1.45 system-ui, sans-serif;
  margin: 20px auto; max-width: 1100px; padding: 0 16px; }
h1 { font-size: 22px; margin: 0; } h2 { font-size: 15px; margin: 22px 0 4px; }
p { color: var(--muted); margin: 2px 0 8px; }
.passed { color: var(--good); } .failed { color: var(--bad); }
.wide { overflow-x: auto; } svg { display: block; min-width: 760px; width: 100%; }
svg text { fill: var(--muted); font-size: 12px; }
svg .name { fill: var(--text); font-weight: 600; } svg .term { fill: var(--term); }
svg .on-leader { fill: var(--back); font-size: 11px; }
.grid { stroke: var(--line); } .fault { fill: var(--fault); opacity: .16; }
.answers, .refusals { stroke-linecap: round; stroke-width: 2.4; }
.answers { stroke: var(--answer); opacity: .7; } .refusals { stroke: var(--bad); }
.election { stroke: var(--term); stroke-dasharray: 4 3; stroke-width: 1.3; }
.leader { fill: var(--good); } .follower { fill: var(--follower); }
.away { fill: var(--bad); opacity: .75; }
.legend { display: flex; flex-wrap: wrap; gap: 2px 18px; justify-content: center; }
.legend svg { display: inline; height: 10px; margin-right: 6px; min-width: 0; width: 14px; }
table { border-collapse: collapse; width: 100%; }
th, td { border-bottom: 1px solid var(--line); padding: 3px 14px 3px 0; text-align: left; }
th { color: var(--muted); font-weight: 500; } td { font-variant-numeric: tabular-nums; }
"""
_LEGEND: Final = {
    "answer": '<path class="answers" d="M3 5h0M7 5h0M11 5h0"/>',
    "refused during an outage": '<path class="refusals" d="M2 5h10"/>',
    "fault": '<rect class="fault" width="14" height="10"/>',
    "election": '<path class="election" d="M7 0v10"/>',
    "leader": '<rect class="leader" width="14" height="10"/>',
    "follower": '<rect class="follower" width="14" height="10"/>',
    "no answer": '<rect class="away" width="14" height="10"/>',
}


def page_of(result: Result) -> str:
    """Its size does not depend on the number of requests."""
    started = datetime.fromtimestamp(result.started_wall_ns / 1e9, UTC)
    facts = result.facts()
    legend = "".join(
        f'<span><svg viewBox="0 0 14 10">{shape}</svg>{name}</span>'
        for name, shape in _LEGEND.items()
    )
    return f"""<!doctype html>
<html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Failover drill, {started:%Y-%m-%d %H:%M} UTC</title><style>{_STYLE}</style>
<h1 class="{"passed" if result.is_passed else "failed"}">{escape(result.verdict())}</h1>
<p>Failover drill of {started:%Y-%m-%d %H:%M:%S} UTC: {facts["requests"]:,} FIX requests in
{escape(result.symbol)} within {facts["seconds"]:g} s. Each dot is the time from a request to its
answer.</p>
<div class="wide">{_Chart(result).svg()}</div>
<p class="legend">{legend}</p>
{"".join(_tables(result))}
</html>
"""


class _Chart:
    def __init__(self, result: Result) -> None:
        self._result = result
        self._span_ns = max(result.ended_ns - result.started_ns, 1)
        self._answers = [
            (request.sent_ns, (report.received_ns - request.sent_ns) / 1e6)
            for ledger in result.ledgers
            for report in ledger.reports
            if (request := ledger.requests.get(answered_request(report) or ""))
        ]
        self._slowest_ms = 1.5 * max([1_000, *(took_ms for _, took_ms in self._answers)])
        self._nodes = sorted({each.node for each in result.roles})
        self._end_y = _BOTTOM + 10 + _LANE * len(self._nodes)

    def svg(self) -> str:
        parts = (self._axes, self._faults, self._dots, self._lanes, self._elections)
        return (
            f'<svg viewBox="0 0 {_WIDTH} {self._end_y + 22}" role="img" aria-label="Answer times, '
            f'faults and elections">{"".join(each for part in parts for each in part())}</svg>'
        )

    def _x(self, time_ns: float) -> int:
        share = (time_ns - self._result.started_ns) / self._span_ns
        return round(_LEFT + min(max(share, 0), 1) * (_RIGHT - _LEFT))

    def _y(self, took_ms: float) -> int:
        share = math.log(max(took_ms / _FASTEST_MS, 1), self._slowest_ms / _FASTEST_MS)
        return round(_BOTTOM - share * (_BOTTOM - _TOP))

    def _axes(self) -> Iterator[str]:
        for power in range(int(math.log10(self._slowest_ms)) + 1):
            y = self._y(took_ms := 10**power)
            label = f"{took_ms} ms" if took_ms < 1_000 else f"{took_ms // 1_000} s"
            yield f'<path class="grid" d="M{_LEFT} {y}H{_RIGHT}"/>'
            yield f'<text x="{_LEFT - 8}" y="{y + 4}" text-anchor="end">{label}</text>'
        span_s = int(self._span_ns / 1e9)
        step_s = next((each for each in (1, 2, 5, 10, 30, 60) if span_s <= 15 * each), 300)
        for second in range(0, span_s + 1, step_s):
            x = min(self._x(self._result.started_ns + second * 1e9), _RIGHT - 8)
            yield f'<text x="{x}" y="{self._end_y + 14}" text-anchor="middle">{second} s</text>'

    def _faults(self) -> Iterator[str]:
        for number, incident in enumerate(self._result.incidents, 1):
            x = self._x(incident.begun_ns)
            width = max(self._x(incident.ended_ns) - x, 3)
            name = f"fault {number}" if incident.fault == "seen" else incident.fault
            yield (
                f'<rect class="fault" x="{x}" y="{_TOP - 8}" width="{width}" '
                f'height="{_BOTTOM - _TOP + 8}"><title>{escape(incident.sentence())}</title></rect>'
                f'<text class="name" x="{x}" y="{_TOP - 30}">{name}</text>'
                f'<text x="{x}" y="{_TOP - 15}">{_pause(incident)}</text>'
            )

    def _dots(self) -> Iterator[str]:
        """Answers that share a pixel are drawn once."""
        answers = {(self._x(sent_ns), self._y(took_ms)) for sent_ns, took_ms in self._answers}
        refusals = (each for ledger in self._result.ledgers for each in ledger.refused)
        refused = {(self._x(each.received_ns), _BOTTOM - 2) for each in refusals}
        for kind, dots in (("answers", answers), ("refusals", refused)):
            yield f'<path class="{kind}" d="{"".join(f"M{x} {y}h0" for x, y in sorted(dots))}"/>'

    def _lanes(self) -> Iterator[str]:
        for place, node in enumerate(self._nodes):
            y = _BOTTOM + 10 + _LANE * place
            yield f'<text x="{_LEFT - 8}" y="{y + 13}" text-anchor="end">node {node}</text>'
            own = [each for each in self._result.roles if each.node == node]
            end = RoleChange(self._result.ended_ns, node, AWAY, 0)
            for change, following in pairwise([*own, end]):
                x = self._x(change.time_ns)
                width = max(self._x(following.time_ns) - x, 0)
                text = "no answer" if change.role == AWAY else f"{change.role}, term {change.term}"
                yield (
                    f'<rect class="{change.role}" x="{x}" y="{y}" width="{width}" '
                    f'height="{_LANE - 4}"><title>{text}</title></rect>'
                )
                if change.role == "leader" and width > 52:
                    position = f'x="{x + 6}" y="{y + 13}"'
                    yield f'<text class="on-leader" {position}>term {change.term}</text>'

    def _elections(self) -> Iterator[str]:
        result = self._result
        for election in result.elections:
            x = self._x(election.time_ns - result.started_wall_ns + result.started_ns)
            text = f"term {election.term}, node {election.new_leader}: {election.cause}"
            yield (
                f'<path class="election" d="M{x} {_TOP - 8}V{self._end_y - 4}">'
                f"<title>{escape(text)}</title></path>"
            )


def _tables(result: Result) -> Iterator[str]:
    def after(wall_ns: int) -> str:
        return f"{(wall_ns - result.started_wall_ns) / 1e9:.1f} s"

    yield _table(
        "Faults",
        ("time", "fault", "old leader", "new leader", "pause"),
        [
            (
                after(result.wall_ns(each.begun_ns)),
                each.problem or each.description,
                f"node {each.old.node}, term {each.old.term}",
                f"node {each.new.node}, term {each.new.term}" if each.new else "",
                _pause(each),
            )
            for each in result.incidents
        ],
    )
    lines = (line.split(": ", 1) for each in result.checks for line in each.lines())
    yield _table("Reconciliation", ("check", "result"), list(lines))
    yield _table(
        "Elections",
        ("time", "term", "new leader", "cause", "resent commands"),
        [
            (after(one.time_ns), one.term, f"node {one.new_leader}", one.cause, one.resent_commands)
            for one in result.elections
        ],
    )
    yield _table(
        "Other active sessions: their totals of the day",
        ("session", "accepted orders", "rejected orders", "fills", "bought", "sold"),
        [(name, *each) for name, each in result.totals.items()],
    )


def _table(title: str, columns: Sequence[str], rows: Sequence[Iterable[object]]) -> str:
    def line(tag: str, cells: Iterable[object]) -> str:
        texts = (f"{cell:,}" if isinstance(cell, int) else str(cell) for cell in cells)
        return f"<tr>{''.join(f'<{tag}>{escape(text)}</{tag}>' for text in texts)}</tr>\n"

    body = line("th", columns) + "".join(line("td", row) for row in rows)
    return f'<h2>{title}</h2><div class="wide"><table>{body}</table></div>\n' if rows else ""


def _pause(incident: Incident) -> str:
    return "" if incident.pause_ms is None else f"{incident.pause_ms:,.0f} ms"
