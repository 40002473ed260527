"""What a configuration says of instruments, accounts and sessions can be the first entry of a log.

A state machine stops at a wrong first entry, and a log cannot be corrected; so whatever `load`
accepts must be carried out by a new exchange, and shown on its feed.
"""

from __future__ import annotations

import subprocess
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from hypothesis import event, given
from hypothesis import strategies as st

from replicated_exchange.cluster.codec import (
    ClientFrame,
    encode_batch,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, load, parse, reference_data
from replicated_exchange.exchange.config.settings import node_settings, trading_days
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.oms.commands import ClockTick, Command, CommandKind, LoadReferenceData
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES_VERSION

NOW_NS = 1_800_000_000 * 10**9

PRINTABLE = st.characters(min_codepoint=33, max_codepoint=126, exclude_characters="=")
SYMBOLS = st.text(PRINTABLE, min_size=1, max_size=8)
NAMES = st.text(st.characters(min_codepoint=32, max_codepoint=126), min_size=1, max_size=6)
PRICES = st.integers(1, HIGHEST_PRICE).map(format_price)
QUANTITIES = st.integers(1, 999_999)
BPS = st.integers(0, 9_999)
SECONDS = st.integers(1, 86_400)


def some_of(**fields: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    return st.fixed_dictionaries({}, optional=fields)


def members(
    name: str, names: st.SearchStrategy[str], **fields: Any
) -> st.SearchStrategy[list[dict[str, Any]]]:
    one = st.fixed_dictionaries({name: names}, optional=fields)
    return st.lists(one, min_size=1, max_size=4, unique_by=lambda item: item[name])


def with_its_accounts(document: dict[str, Any]) -> dict[str, Any]:
    """The default sessions have the accounts ACC1 to ACC9: they stay where others are named."""
    accounts = document.get("accounts", [])
    known = {item["account"] for item in accounts}
    needed = [*(f"ACC{n}" for n in range(1, 10)), "ACC0001"]
    if accounts or "fix_sessions" in document:
        more = [{"account": account} for account in needed if account not in known]
        document["accounts"] = [*accounts, *more]
    return document


LEVELS = st.sampled_from([(0, 0, 0), (700, 1_300, 2_000), (1, 2, 9_999), (5, 5, 5)])
DOCUMENTS = some_of(
    instruments=members(
        "symbol", SYMBOLS, tick_size=PRICES, lot_size=QUANTITIES, reference_price=PRICES,
        price_band_bps=st.integers(1, 1_000_000), max_quantity=QUANTITIES, luld_bps=BPS,
        volatility_bps=BPS, index_weight=BPS,
    ),
    accounts=members(
        "account", NAMES, firm=NAMES, max_order_quantity=QUANTITIES,
        max_order_value=st.integers(1, 10**15),
    ),
    fix_sessions=members("comp_id", NAMES).map(
        lambda sessions: [{**session, "account": "ACC0001"} for session in sessions]
    ),
    protection=st.builds(
        lambda rest, levels: rest
        | {f"breaker_level_{n}_bps": level for n, level in enumerate(levels, 1)},
        some_of(window_s=SECONDS, pause_s=SECONDS, wide_from_s=SECONDS, limit_state_s=SECONDS),
        LEVELS,
    ),
    trading_day=some_of(
        enabled=st.booleans(),
        pre_open=st.sampled_from(["", "7:00"]),
        closing_auction=st.sampled_from(["", "15:50:00"]),
        early_close=st.sampled_from(["13:00:00", "9:31", "00:05"]),
        time_zone=st.sampled_from(["UTC", "America/New_York", "Australia/Lord_Howe"]),
        early_closes=st.just(["2027-01-15", "2027-01-18"]),
    ),
    cluster=some_of(opening_state=st.sampled_from(["open", "halted", "closed"])),
).map(with_its_accounts)  # fmt: skip


def begin(config: Config) -> ExchangeStateMachine:
    """A new exchange that has carried out the first entry of its log, as it comes off the disk."""
    machine, feed = ExchangeStateMachine(), ItchFeed()

    def apply(commands: Iterable[Command]) -> None:
        events = machine.apply_all(commands, NOW_NS)
        feed.messages(AppliedBatch(1, 1, NOW_NS, 1, events))

    apply(unpack_commands(pack_commands([*node_settings(config, 1).first_commands])))
    days = trading_days(config)
    if days is not None:
        apply(days.scheduled_commands(machine.state, NOW_NS, ()))
    apply([ClockTick(CommandKind.CLOCK_TICK)])
    machine.check_invariants()
    return machine


@given(DOCUMENTS)
def test_a_new_exchange_begins_with_whatever_is_accepted(document: dict[str, Any]) -> None:
    try:
        config = parse(document)
    except ConfigError:
        event("refused")
        return
    event("accepted")
    machine = begin(config)
    assert list(machine.state.listings) == [item.symbol for item in config.instruments]
    assert list(machine.state.accounts) == [item.account for item in config.accounts]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (
            "[[instruments]]\nsymbol = 'AAPL '",
            ["instruments[1].symbol: 'AAPL ' is not a symbol of 1..8", "without spaces", "BRK.B"],
        ),
        ("[[instruments]]\nsymbol = 'BRK B'", ["instruments[1].symbol: 'BRK B'", '"BRK.B"']),
        (
            "[[instruments]]\nsymbol = 'BRK.A'\nreference_price = '742300.00'",
            ["reference_price: '742300.00' is not a price above 0 and up to 199999.99"],
        ),
    ],
)
def test_what_no_log_may_begin_with_is_refused(text: str, said: list[str]) -> None:
    with pytest.raises(ConfigError) as caught:
        parse(tomllib.loads(text))
    for part in said:
        assert part in str(caught.value)


@pytest.mark.slow
def test_more_instruments_than_the_feed_can_number_are_refused() -> None:
    document = {"instruments": [{"symbol": f"S{n}"} for n in range(65_536)]}
    with pytest.raises(ConfigError, match="instruments: there are 65536; at most 65535"):
        parse(document)
    assert len(parse({"instruments": document["instruments"][1:]}).instruments) == 65_535


def test_what_is_allowed_and_unwise_is_said_once_for_all_instruments(tmp_path: Path) -> None:
    off_tick = "reference_price = '415.23'\ntick_size = '0.05'"
    instruments = [f"[[instruments]]\nsymbol = 'A{n}'\n{off_tick}\n" for n in range(5)]
    found = exchange_warnings(
        parse(
            tomllib.loads(
                "".join(instruments)
                + "[[instruments]]\nsymbol = 'a1'\nlot_size = 100\nmax_quantity = 50\n"
                + "[[fix_sessions]]\ncomp_id = 'CLIENT1 '\naccount = 'ACC1'\n"
                + "[fix]\ntime_zone = 'EST'\n"
            )
        )
    )
    assert found == [
        "[[instruments]]: 1 of 6 has no reference_price and gets 100.00 (a1): orders outside the "
        "price band around it are rejected",
        "reference_price is not a multiple of tick_size: A0 (415.23, 0.05), A1 (415.23, 0.05), "
        "A2 (415.23, 0.05) and 2 more",
        "lot_size is above max_quantity, so no order is possible: a1 (100, 50)",
        "symbols that differ only by case are different instruments: A1 and a1",
        "a space at the end of a name counts as part of the name: fix_sessions.comp_id 'CLIENT1 '",
        'fix.time_zone = "EST" has no daylight saving time; "America/New_York" has',
    ]


@pytest.mark.processes
def test_a_folder_with_a_wrong_first_entry_says_what_to_do(tmp_path: Path) -> None:
    """An older program let such an entry into the log: every start stops at it."""
    path = write_exchange_folder(tmp_path, base_port=free_base_port())
    instruments, accounts, sessions = reference_data(load(path))
    wrong = (instruments[0]._replace(symbol="AAPL "), *instruments[1:])
    first = LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, wrong, accounts, sessions)
    journal = Journal(tmp_path / "data" / "node-1" / "wal", segment_bytes=1 << 16)
    journal.add(b"\1", 1, 1)
    journal.add(
        b"\0" + encode_batch(1, [ClientFrame("", 0, 0, pack_commands([first]))], RULES_VERSION),
        2,
        1,
    )
    journal.flush_sync()
    journal.setRaftCommitIndex(2)
    journal._destroy()
    done = subprocess.run(
        [sys.executable, "-m", "replicated_exchange", "node", "--id", "1", "--config", str(path)],
        capture_output=True, text=True, timeout=scaled(30), check=False,
    )  # fmt: skip
    assert done.returncode == 70
    checked = CliRunner().invoke(cli, ["check-config", "--config", str(path)])
    for stderr in (done.stderr, checked.stderr):
        assert "instrument 'AAPL '" in stderr
        assert "move the folders node-* and gateway-* out of data_dir" in done.stderr
