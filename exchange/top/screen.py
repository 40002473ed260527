"""The full screen of `exchange top`. It needs the extra [top]."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from datetime import tzinfo
from typing import Any, Final

from rich.text import Text
from textual.app import App, ComposeResult
from textual.binding import Binding
from textual.containers import Horizontal
from textual.widget import Widget
from textual.widgets import Footer, Input

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.exchange.top import panels
from replicated_exchange.exchange.top.facts import ClusterFacts, MarketFacts, Rates
from replicated_exchange.exchange.top.monitor import LATENCY_WINDOW_S, Monitor
from replicated_exchange.exchange.top.partitions import PartitionedMonitor

_HISTORY: Final = 300
_DEPTH_MAX: Final = 50
_PROBLEMS_SHOWN: Final = 2
_HIGH: Final = 32
"""With fewer lines, the panels have no frames."""
_CSS: Final = """
Screen { overflow: hidden; }
Lines { text-wrap: nowrap; text-overflow: ellipsis; }
.box { border: round $primary 60%; border-title-color: $text; border-title-style: bold;
       height: 100%; padding: 0 1; }
#headline { height: 1; padding: 0 1; }
#problems { height: 0; padding: 0 1; }
#figures { height: 8; }
#rates { width: 1fr; }
#latency { width: 40; }
#market { height: 1fr; }
#instruments { width: 25; padding: 0; }
#ladder { width: 1fr; padding: 0; }
#trades { width: 26; padding: 0; }
.-wide #instruments, .-wide #trades { width: 40; padding: 0 1; }
.-wide #latency { width: 46; }
.-low .box { border: none; border-top: solid $primary 60%; }
.-low #figures { height: 7; }
.-low #instruments, .-low #ladder, .-low #trades { padding: 0 1; }
#find { display: none; dock: bottom; layer: above; }
"""


class Lines(Widget):
    """Draws the lines that a function returns for its width and height."""

    def __init__(self, name: str, draw: Callable[[int, int], list[Text]], title: str = "") -> None:
        super().__init__(id=name, classes="box" if title else None)
        self.border_title = title
        self._draw = draw

    def render(self) -> Text:
        width, height = self.size
        lines = self._draw(width, height)[:height] if width and height else []
        return Text("\n", no_wrap=True, overflow="ellipsis").join(lines)


class Top(App[None]):
    """Shows a monitor's facts until the user quits. It changes nothing in the exchange."""

    CSS = _CSS
    TITLE = "exchange top"
    ENABLE_COMMAND_PALETTE = False
    AUTO_FOCUS = None
    HORIZONTAL_BREAKPOINTS = [(0, "-narrow"), (120, "-wide")]
    VERTICAL_BREAKPOINTS = [(0, "-low"), (_HIGH, "-high")]
    BINDINGS = [
        Binding("q", "quit", "quit"),
        Binding("ctrl+c", "quit", show=False, priority=True),
        Binding("down,j", "move(1)", "instrument", key_display="↑↓"),
        Binding("up,k", "move(-1)", show=False),
        Binding("pagedown", "move(10)", show=False),
        Binding("pageup", "move(-10)", show=False),
        Binding("slash", "find", "find"),
        Binding("escape", "end_find", show=False),
        Binding("p,space", "pause", "pause"),
    ]

    def __init__(
        self,
        monitor: Monitor | PartitionedMonitor,
        zone: tzinfo,
        symbol: str | None,
        interval_s: float,
    ) -> None:
        super().__init__()
        self._zone = zone
        self._monitor, self._symbol, self._interval_s = monitor, symbol, interval_s
        self._cluster: ClusterFacts | None = None
        self._market: MarketFacts = {"instruments": None, "book": None, "trades": None}
        self._history: deque[Rates] = deque(maxlen=_HISTORY)
        self._is_paused = False
        self._is_market_wanted = asyncio.Event()

    def compose(self) -> ComposeResult:
        def of_cluster(draw: Callable[[ClusterFacts, int, int], list[Text]]) -> Any:
            return lambda *size: draw(self._cluster, *size) if self._cluster else []

        yield Lines("headline", self._headline)
        yield Lines("problems", of_cluster(lambda facts, _, height: _first(facts, height)))
        nodes = of_cluster(lambda facts, w, _: panels.nodes(panels.with_few_nodes(facts), w))
        yield Lines("nodes", nodes, "Nodes")
        with Horizontal(id="figures"):
            rates = of_cluster(lambda facts, w, _: panels.rates(facts, self._history, w))
            yield Lines("rates", rates, "Per second")
            title = f"Latency of the last {LATENCY_WINDOW_S} s, ms"
            yield Lines("latency", of_cluster(panels.latency), title)
        with Horizontal(id="market"):
            yield Lines("instruments", self._instruments, "Instruments")
            yield Lines("ladder", lambda *size: panels.ladder(self._market, *size), "Book")
            yield Lines(
                "trades", lambda *size: panels.trades(self._market, self._zone, *size), "Trades"
            )
        yield Input(placeholder="Symbol, then Enter", id="find", compact=True, disabled=True)
        yield Footer()

    def _headline(self, width: int, _: int) -> list[Text]:
        if self._cluster is None:
            return [Text("connecting")]
        return [panels.headline(self._cluster, self._zone, width, self._is_paused)]

    def _instruments(self, width: int, height: int) -> list[Text]:
        return panels.instruments(self._market, self._symbol, width, height)

    def on_mount(self) -> None:
        self._redraw()
        self.run_worker(self._follow_cluster())
        self.run_worker(self._follow_market())

    def on_resize(self) -> None:
        self._is_market_wanted.set()
        self.call_after_refresh(self._redraw)

    # --- facts; a node that does not answer must not delay the book ---

    async def _follow_cluster(self) -> None:
        while True:
            started_s = system.monotonic()
            facts = await self._monitor.cluster()
            if not self._is_paused:
                self._cluster = facts
                self._history.append(facts["rates_per_s"])
                self._redraw()
            await asyncio.tasks.sleep(started_s + self._interval_s - system.monotonic())

    async def _follow_market(self) -> None:
        while True:
            self._is_market_wanted.clear()
            symbol, rows = self._symbol, min(max(self.size.height, 2), 2 * _DEPTH_MAX)
            facts = await self._monitor.market(symbol, rows // 2, rows)
            if symbol == self._symbol and not self._is_paused:
                self._market = facts
                self._symbol = facts["book"]["symbol"] if facts["book"] else symbol
                self._redraw()
            await wait_at_most(self._is_market_wanted, self._interval_s)

    def _redraw(self) -> None:
        cluster = self._cluster
        problems = len(panels.problems(cluster)) if cluster else 0
        most = max(_PROBLEMS_SHOWN, self.size.height // 10)
        for lines in self.query(Lines):
            if lines.id == "problems":
                lines.styles.height = min(problems, most)
            elif lines.id == "nodes":
                frame = 2 if self.size.height >= _HIGH else 1
                few = panels.with_few_nodes(cluster) if cluster else None
                rows = len(few["nodes"]) + len(panels.member_lines(few)) if few else 3
                lines.styles.height = frame + 1 + rows
            elif lines.id == "ladder":
                is_current = cluster is None or panels.is_market_current(cluster, self._market)
                lines.border_title = Text(panels.ladder_title(self._market, is_current))
            lines.refresh()

    # --- keys ---

    def _symbols(self) -> list[str]:
        return [each["symbol"] for each in self._market["instruments"] or ()]

    def _choose(self, symbol: str) -> None:
        self._symbol, self._is_paused = symbol, False
        self._is_market_wanted.set()
        self._redraw()

    def action_move(self, steps: int) -> None:
        if symbols := self._symbols():
            place = symbols.index(self._symbol) if self._symbol in symbols else -steps
            self._choose(symbols[min(max(place + steps, 0), len(symbols) - 1)])

    def action_pause(self) -> None:
        self._is_paused = not self._is_paused
        self._redraw()

    def action_find(self) -> None:
        field = self.query_one(Input)
        field.value, field.disabled, field.display = "", False, True
        self.query_one(Footer).display = False
        self.set_focus(field)

    def action_end_find(self) -> None:
        field = self.query_one(Input)
        field.disabled, field.display = True, False
        self.query_one(Footer).display = True
        self.set_focus(None)

    def on_input_submitted(self, event: Input.Submitted) -> None:
        self.action_end_find()
        typed = event.value.strip().upper()
        found = [each for each in self._symbols() if each.upper().startswith(typed)]
        if typed and found:
            self._choose(min(found, key=len))
        elif typed:
            self.notify(f"No symbol starts with {typed[:20]!r}", severity="warning", markup=False)


def _first(cluster: ClusterFacts, height: int) -> list[Text]:
    lines = panels.problems(cluster)
    if len(lines) > height:
        lines[height - 1] = Text(f"! ({len(lines) - height} more)", "bold") + lines[height - 1][1:]
    return lines
