"""Trading days of ten minutes, on each of which every pattern starts once."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.harness.abuse.abusers import PATTERNS, SIZES, SPEEDS, Episode
from replicated_exchange.harness.abuse.bystanders import add_honest_traders
from replicated_exchange.harness.abuse.players import OPEN_S, Stage
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket
from replicated_exchange.market.population import REALISTIC_PACE
from replicated_exchange.oms.commands import CommandKind, ResumeTrading, SetTradingState
from replicated_exchange.oms.events import Event, TradingState
from replicated_exchange.posttrade.surveillance.monitor import KINDS
from replicated_exchange.posttrade.surveillance.parameters import DAY_NS

Entry: TypeAlias = tuple[int, list[tuple[int, Event]]]
"""The arguments of Monitor.take."""

_CALL_NS: Final = SECOND_NS


class Injected(NamedTuple):
    """The truth about an episode. Surveillance never sees it."""

    rule: str
    size: str
    speed: str
    accounts: tuple[str, ...]
    is_played: bool


class Recorder:
    """Collects the events that surveillance reads, from the market's first one."""

    def __init__(self) -> None:
        self.event_count = 0
        self._entries: list[Entry] = []

    def __call__(self, time_ns: int, events: Sequence[Event]) -> None:
        numbered = enumerate(events, self.event_count + 1)
        self._entries.append((time_ns, [each for each in numbered if each[1][0] in KINDS]))
        self.event_count += len(events)

    def drain(self) -> list[Entry]:
        entries, self._entries = self._entries, []
        return entries


class Simulation:
    """One exchange from Monday to Friday, week after week. The seed decides every event."""

    def __init__(self, seed: int, pace: float = REALISTIC_PACE) -> None:
        self._seed, self._recorder = seed, Recorder()
        self._stage = Stage(self._recorder)
        self._episodes: list[Episode] = []
        add_honest_traders(self._stage, seed, pace)

    def days(self, count: int) -> Iterator[list[Entry]]:
        """Yield the entries of each day."""
        market, kinds = self._stage.market, len(SIZES) * len(SPEEDS)
        orders = {r: Random(f"{self._seed} {r}").sample(range(kinds), kinds) for r in PATTERNS}
        for day in range(count):
            if day:
                market.skip_to(START_NS + (day + day // 5 * 2) * DAY_NS)
                market.command(ResumeTrading(CommandKind.RESUME_TRADING, "", ""))
                market.run(market.floor.now_ns + SECOND_NS)  # new accounts wait for the auction
            self._stage.start_day()
            for rule, order in orders.items():
                size, speed = divmod(order[day % kinds], len(SPEEDS))
                name = f"T{len(self._episodes)}"
                self._episodes.append(Episode(self._stage, rule, size, speed, name, self._seed))
                self._stage.play(self._episodes[-1].script())
            market.run(self._stage.opened_ns + OPEN_S * SECOND_NS)
            close(market)
            yield self._recorder.drain()

    def injected(self) -> list[Injected]:
        return [
            Injected(e.rule, SIZES[e.size], SPEEDS[e.speed], tuple(e.accounts), e.is_played)
            for e in self._episodes
        ]


def close(market: OfflineMarket) -> None:
    """Hold the closing auction, and end the day."""
    state = int(TradingState.CLOSING_AUCTION)
    market.command(SetTradingState(CommandKind.SET_TRADING_STATE, "", state, ""))
    market.run(market.floor.now_ns + _CALL_NS)
    market.command((int(CommandKind.END_DAY),))
    market.run(market.floor.now_ns + SECOND_NS)
