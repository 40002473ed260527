"""bench: measurements, each on its own exchange. Their modules are imported when they run."""

from __future__ import annotations

import asyncio
import functools
import json
import signal
import subprocess
from collections.abc import Callable, Coroutine
from dataclasses import replace
from pathlib import Path
from typing import Any

import click
import uvloop

from replicated_exchange.cluster.settings import Durability
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    EXIT_USAGE,
    ExitWith,
    Function,
    json_option,
    verb,
)
from replicated_exchange.exchange.commands.parameters import Command
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import print_json, print_table, say
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.version import RULES_VERSION, SHARED_RULES_VERSION

Facts = dict[str, Any]
Run = Coroutine[Any, Any, Facts]


class _Group(streams.Command, click.Group):
    """A group that prints its help on the command's own stdout."""


@click.group(cls=_Group, epilog="Example: exchange dev bench throughput --json")
@click.pass_context
def bench(context: click.Context) -> None:
    """Start an exchange and measure it."""
    # Like Ctrl-C, SIGTERM stops the exchange and removes its folder.
    before = signal.signal(signal.SIGTERM, signal.default_int_handler)
    context.call_on_close(lambda: signal.signal(signal.SIGTERM, before))


bench.command_class = Command


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""
    cli.add_command(bench, "dev bench")


def _number(
    name: str, default: float, low: float, high: int | None, help_text: str | None = None
) -> Callable[[Function], Function]:
    """An option for a number within low..high, of the same type as its default."""
    kind = click.IntRange(int(low), high) if type(default) is int else click.FloatRange(low, high)
    return click.option(name, type=kind, default=default, show_default=True, help=help_text)


def _choice(name: str, default: str, choices: list[str]) -> Callable[[Function], Function]:
    return click.option(name, type=click.Choice(choices), default=default, show_default=True)


durability_option = _choice("--durability", str(Durability.MAJORITY_DISK), [*map(str, Durability)])
_FILE = click.Path(path_type=Path, dir_okay=False)
tls_option = click.option("--tls", is_flag=True, help="Nodes, gateways and clients use TLS.")
entry_option = _choice("--entry", "fix", ["fix", "ouch"])
fees_option = click.option("--fees", is_flag=True, help="Each execution has a fee or a rebate.")
window_option = _number("--window", 100, 1, 5_000, "Unanswered requests per client.")
_PROGRAM = click.Path(path_type=Path, exists=True, dir_okay=False, executable=True)
_PROGRAM_IS = "the `exchange` command of another installation, such as old/.venv/bin/exchange"
_VERSION_TIMEOUT_S = scaled(60)
_FLOWS = click.Choice(["plain", "self-trade", "mixed", "sweeps"])
_ALL_FLOWS = click.Choice([*_FLOWS.choices, "market"])
_COMPARABLE = ["sustained", "throughput", "latency", "fanout", "web"]


def _installation(ctx: click.Context, param: click.Parameter, path: Path | None) -> Path | None:
    """The absolute path of a program that answers --version as an exchange does."""
    if path is None:
        return None
    line = [str(path.absolute()), "--version"]
    try:
        said = subprocess.check_output(line, stdin=subprocess.DEVNULL, timeout=_VERSION_TIMEOUT_S)
    except OSError, subprocess.SubprocessError:
        said = b""
    if b"exchange, version " not in said:
        raise click.BadParameter(
            f"`{path} --version` does not print the version of an exchange. Expected: {_PROGRAM_IS}"
        )
    return path.absolute()


_CYCLES_ARE = (
    "plain: limit orders. self-trade: each with self-trade prevention. mixed: margin accounts, "
    "price protection, market orders, post-only, self-trade prevention, icebergs, stops and pegs. "
    "sweeps: plain, and one more member that ten times a second trades 100 small orders with one."
)
_FLOWS_ARE = f"{_CYCLES_ARE} market: the order flow of a real market, over FIX.4.4."
cycle_option = click.option(
    "--flow", type=_FLOWS, default="plain", show_default=True, help=_CYCLES_ARE
)


def flow_options(flow: str | None, clients: int, symbols: int) -> Callable[[Function], Function]:
    """The options that choose any flow and its size, with the defaults for a flow other than
    `market`. The function gets them as `flow`: a dictionary of the keys of a Market."""
    options = (
        click.option("--flow", type=_ALL_FLOWS, default=flow, show_default=True, help=_FLOWS_ARE),
        click.option(
            "--properties",
            metavar="NAME,...",
            help="Give the flow market only these properties, or none. accounts: 2,000 cash and "
            "margin accounts, chosen with a skew. instruments: 1,000, chosen with a skew. uuids: "
            "as ClOrdIDs. parties: Parties, Text, a second ID and two custom tags. "
            "drift: moving prices and deep books. "
            "rejections: 3 % rejections and late cancels. gtd: 10 % of the orders. stops: 5 % "
            "stops and brackets.  [default: all]",
        ),
        click.option(
            "--clients",
            type=click.IntRange(1, 2_000),
            help="Sessions. With the flow market, 2000 gives each account its own; with the "
            f"others, at most 64.  [default: {clients}, and 20 with the flow market]",
        ),
        click.option(
            "--symbols",
            type=click.IntRange(1, 10_000),
            help=f"[default: {symbols}; with the flow market 1000, or 100 without the property "
            "instruments]",
        ),
    )

    def decorate(function: Any) -> Any:
        @functools.wraps(function)
        def run(**given: Any) -> Any:
            chosen = {key: given.pop(key) for key in ("flow", "properties", "clients", "symbols")}
            keys = _flow_keys(chosen, given, {"clients": clients, "symbols": symbols})
            return function(flow=keys, **given)

        return functools.reduce(lambda wrapped, option: option(wrapped), reversed(options), run)

    return decorate


def _flow_keys(chosen: Facts, others: Facts, defaults: Facts) -> Facts:
    """Check the options of flow_options() against the others, and fill in their defaults."""
    from replicated_exchange.harness.bench import market_flow
    from replicated_exchange.harness.bench.load import CLIENTS_MAX

    given = {key: value for key, value in chosen.items() if value is not None}
    if chosen["flow"] != market_flow.MARKET:
        if "properties" in given:
            raise click.UsageError("--properties needs --flow market")
        if given.get("clients", 0) > CLIENTS_MAX:
            raise click.UsageError(f"more than {CLIENTS_MAX} clients need --flow market")
        return defaults | given
    if others.get("entry", "fix") != "fix" or others.get("fix_version", "FIX.4.4") != "FIX.4.4":
        raise click.UsageError("the flow market uses FIX.4.4: leave out --entry and --fix-version")
    known = [*map(str, market_flow.Property)]
    text = given.pop("properties", "all")
    names = {"all": known, "none": []}.get(text, text.split(","))
    if unknown := [name for name in names if name not in known]:
        raise click.UsageError(
            f"there is no property {unknown[0]!r}. --properties takes all, none, or some of: "
            + ",".join(known)
        )
    properties = frozenset(map(market_flow.Property, names))
    has_many = market_flow.Property.INSTRUMENTS in properties
    symbols = market_flow.INSTRUMENTS if has_many else market_flow.FEW_INSTRUMENTS
    return {"clients": market_flow.SESSIONS, "symbols": symbols, "properties": properties} | given


def market_options(function: Function) -> Function:
    """The options of all measurements that can be compared."""
    for option in (
        fees_option,
        click.option(
            "--checkpoint-s",
            type=click.IntRange(0, 3_600),
            help="How often the nodes sign their events; 0: never.  [default: 60]",
        ),
        click.option(
            "--trace-one-in",
            type=click.IntRange(0, 1_000_000),
            help="Trace one request in this many; 0: none.  [default: 1000]",
        ),
        click.option(
            "--program",
            type=_PROGRAM,
            callback=_installation,
            help=f"Measure {_PROGRAM_IS}.",
        ),
    ):
        function = option(function)
    return function


_spares = click.option("--spares", is_flag=True, help="The FIX gateway has a spare.")


def fix_options(function: Function) -> Function:
    """The options of the measurements that can use FIX."""
    versions = _choice("--fix-version", "FIX.4.4", ["FIX.4.2", "FIX.4.4", "FIX.5.0SP2"])
    copies = "One drop copy session reads the reports of all clients."
    return versions(click.option("--drop-copy", is_flag=True, help=copies)(_spares(function)))


def _measurement(name: str, example: str) -> Callable[[Callable[..., Any]], click.Command]:
    """Make a verb of a function that returns facts, or a coroutine that does. The verb prints them
    and ends with 1 if anything was lost, duplicated or unequal."""

    def decorate(measure: Callable[..., Any]) -> click.Command:
        @functools.wraps(measure)
        def run(as_json: bool, **options: Any) -> int:
            facts = measure(**options)
            if asyncio.iscoroutine(facts):
                facts = _run(facts, name)
            if as_json:
                print_json(facts)
            else:
                facts.pop("over_time", None)
                rows = [[key, json.dumps(value)] for key, value in facts.items()]
                print_table(name, ["figure", "value"], rows)
            is_wrong = any(facts.get(key) for key in ("problems", "lost", "duplicated"))
            return EXIT_PROBLEM if is_wrong or not facts.get("hash_equal", True) else EXIT_OK

        return json_option(verb(bench, name, f"exchange dev bench {name} {example}")(run))

    return decorate


def _run(run: Run, title: str) -> Facts:
    """Run a measurement to its end."""
    from replicated_exchange.harness.local import LocalExchangeError
    from replicated_exchange.harness.machines import NoMachines

    try:
        return uvloop.run(run)
    except LocalExchangeError as error:
        raise ExitWith(EXIT_PROBLEM, f"bench {title}: {error}") from error
    except NoMachines as error:
        raise ExitWith(
            EXIT_USAGE, f"bench {title}: cannot partition the network: {error}"
        ) from error


@_measurement("engine", "--spread --json")
@_number("--messages", 200_000, 1_000, 10_000_000)
@_number("--orders", 300_000, 1_000, 5_000_000, "Open orders.")
@click.option(
    "--spread",
    is_flag=True,
    help="Also vary the number of open orders and instruments. This takes minutes.",
)
@flow_options(None, clients=8, symbols=100)
@entry_option
@fees_option
@_number("--rules", RULES_VERSION, SHARED_RULES_VERSION, RULES_VERSION, "Version of the rules.")
def engine(
    messages: int, orders: int, spread: bool, flow: Facts, entry: str, fees: bool, rules: int
) -> Facts:
    """Measure matching and the state machine alone.

    Reports the CPU time of one process, on a day with a moving midpoint and a depth that follows a
    power law. 15 % of the orders are IOC, 20 % are modified, and nearly all are canceled in the
    end. It then measures the flows of `exchange dev bench throughput`, with the commands that the
    gateway of --entry makes, and the most expensive commands. With --flow, it measures only that
    flow.
    """
    from replicated_exchange.harness.bench.engine import run_engine, run_flows
    from replicated_exchange.harness.bench.load import Market

    if "flow" in flow and spread:
        raise click.UsageError("--spread measures the whole engine: leave out --flow")
    if "flow" in flow:
        return run_flows([Market(entry=entry, fees=fees, **flow)], messages, rules)
    if fees or rules != RULES_VERSION:
        option = "--fees" if fees else "--rules"
        raise click.UsageError(f"{option} needs a flow, such as --flow mixed")
    return run_engine(messages, orders, spread=spread, entry=entry)


@_measurement("members", "--only pegs --json")
@_number(
    "--requests", 100_000, 1_000, 10_000_000, "Number of requests that the other members send."
)
@click.option("--only", multiple=True, metavar="NAME", help="Measure only this row; repeatable.")
@_number("--rules", RULES_VERSION, SHARED_RULES_VERSION, RULES_VERSION, "Version of the rules.")
def members(requests: int, only: tuple[str, ...], rules: int) -> Facts:
    """Measure how one member's orders slow the others.

    Reports the CPU time of the state machine for each request of the mixed flow. Meanwhile, one
    member keeps special orders in the books, or sends one request for each hundred of the others.
    Compare each member's `us_per_request` with that of `none`. `answered` counts the member's own
    requests.
    """
    from replicated_exchange.harness.bench.costly_members import MEMBERS, measure_members

    if unknown := [name for name in only if name not in MEMBERS]:
        raise click.UsageError(f"no member is named {unknown[0]}: choose from {', '.join(MEMBERS)}")
    return measure_members(only or list(MEMBERS), requests, rules)


@_measurement("embedded", "--json")
@_number("--runs", 5, 1, 100)
def embedded(runs: int) -> Facts:
    """Measure the CPU time of an embedded exchange.

    Reports the median CPU time, without the imports, of the start, of a virtual minute without
    orders, and of a week. The minute is the mean of ten, after two minutes in which the services
    finish their start. The week includes the start, a schedule, four trades a day and their
    settlement. A trading day of 390 minutes with one order a minute is measured once.
    """
    from replicated_exchange.harness.bench.embedded import measure_embedded

    return measure_embedded(runs)


@_measurement("customers", "--users 1000000 --json")
@_number("--users", 1_000_000, 2_000, 1_900_000)
@_number("--limit-ms", 68.0, 1, None, "Longest wait of an order, in CPU time of the leader.")
def customers(users: int, limit_ms: float) -> Run:
    """Measure an exchange with many idle customers.

    Compares the cost of an order with that among 1,000 customers. Then it runs all processes, and
    reports their memory and start, and how long a snapshot and the change of the day delay orders.
    A million customers need 12 GiB of memory.
    """
    from replicated_exchange.harness.bench.customers import run_customers

    return run_customers(users, limit_ms)


@_measurement("revaluation", "--accounts 100000 --json")
@_number("--accounts", 100_000, 1, 1_000_000)
def revaluation(accounts: int) -> Facts:
    """Measure how long a revaluation delays matching.

    Reports the CPU time of the state machine for each log entry: with margin accounts in 100
    instruments and in one, when all of them get a margin call, and at the end of the day.
    """
    from replicated_exchange.harness.bench.revaluation import measure_revaluation

    return measure_revaluation(accounts)


@verb(bench, "realism", "exchange dev bench realism AAPL_2012-06-21_message_10.csv --seeds 5")
@click.argument(
    "file", required=False, type=click.Path(path_type=Path, exists=True, dir_okay=False)
)
@click.option("--symbol", help="The instrument of a file with several.")
@_number("--seeds", 3, 1, 100, "Number of simulations, with seeds from 1.")
@click.option(
    "--minutes",
    type=click.IntRange(1, 1_440),
    help="Length of each simulation.  [default: that of FILE, or 60]",
)
@json_option
def realism(
    file: Path | None, symbol: str | None, seeds: int, minutes: int | None, as_json: bool
) -> int:
    """Compare the simulated market with recorded order flow.

    Prints the same statistics for both: cancels, lifetimes, bursts, spread and returns. FILE is a
    file of `exchange sim play`; the simulation takes its price. No exchange is started.
    """
    from replicated_exchange.harness.bench.realism import compare, table_of
    from replicated_exchange.play.rows import FlowError

    try:
        facts = compare(file, symbol, seeds, minutes)
    except FlowError as error:
        raise ExitWith(EXIT_USAGE, f"{file}: {error}") from error
    if as_json:
        print_json(facts)
    else:
        print_table("realism", *table_of(facts))
    return EXIT_OK


@_measurement("market", "--hours 6.5 --json")
@_number("--hours", 6.5, 0.001, 240, "Simulated time.")
@_number("--instruments", 1, 1, 100)
@_number("--pace", 1.0, 0.01, 10, "1 is about 25 requests a second in each instrument.")
@_number("--seed", 1, 0, None)
def market(hours: float, instruments: int, pace: float, seed: int) -> Facts:
    """Measure the simulated traders in an offline market.

    Reports the CPU time, a checksum of all events, and the positions and cash of the traders'
    accounts. No exchange is started.
    """
    from replicated_exchange.harness.bench.offline_market import measure_market

    return measure_market(hours, instruments, pace, seed)


@_measurement("growth", "--json")
@_number("--orders", 10_000, 10, 100_000, "Orders per day, and open orders, at the smaller size.")
def growth(orders: int) -> Run:
    """Measure each process's memory, disk and start time.

    Runs twice, the second time with ten times as many instruments, accounts, sessions, closed days
    and open orders. The start time is the CPU time until the process is ready.
    """
    from replicated_exchange.harness.bench.growth import run_growth

    return run_growth(orders)


@verb(bench, "sustained", "exchange dev bench sustained --first-rate 20000")
@_number("--first-rate", 10_000, 100, 900_000, "The first rate to try, in requests per second.")
@click.option("--program", type=_PROGRAM, callback=_installation, help=f"Measure {_PROGRAM_IS}.")
@flow_options("mixed", clients=8, symbols=100)
@json_option
def sustained(first_rate: int, program: Path | None, flow: Facts, as_json: bool) -> int:
    """Find the rate that the default exchange sustains.

    Sends a flow over FIX to all processes of `exchange init`. A rate counts if the answers,
    all records, the feed and the signers keep up with it through two checkpoints and a snapshot.
    Prints that rate, the latency at half of it, the bytes written per request, and the time that
    the host took away. It takes about a quarter of an hour.
    """
    from replicated_exchange.harness.bench.sustained import MIXED, headline, run_sustained

    facts = _run(run_sustained(first_rate, program, load=replace(MIXED, **flow)), "sustained")
    if as_json:
        print_json(facts)
    elif not facts["problems"]:
        print_table("sustained", ["figure", "value"], headline(facts))
    for problem in facts["problems"]:
        say(problem)
    return EXIT_PROBLEM if facts["problems"] else EXIT_OK


@_measurement("throughput", "--entry ouch --rate 20000 --json")
@flow_options("plain", clients=4, symbols=8)
@window_option
@click.option(
    "--rate",
    type=click.IntRange(1, 1_000_000),
    help="Requests per second of all clients together, regardless of answers: an open loop.",
)
@click.option(
    "--seconds", type=click.FloatRange(0.1, 3_600), help="[default: 8, and 70 with --whole]"
)
@_number("--warm-up", 2.0, 0, 60)
@_number("--gateways", 1, 1, 4)
@click.option(
    "--whole",
    is_flag=True,
    help="Run all processes of `exchange init`, and report the lag of each event reader. With "
    "--rate, exit 1 if one falls behind.",
)
@click.option("--kill-leader", is_flag=True, help="Send SIGKILL to the leader halfway through.")
@click.option("--snapshot", is_flag=True, help="The nodes take snapshots halfway through.")
@click.option("--backup", is_flag=True, help="Start `exchange backup` halfway through.")
@entry_option
@durability_option
@tls_option
@fix_options
@market_options
def throughput(warm_up: float, seconds: float | None, flow: Facts, **options: Any) -> Run:
    """Measure throughput, or latency at a fixed rate.

    Each session keeps a window of unanswered requests full, unless there is a --rate: then requests
    go out when they are due, and times count from there. The requests are 50 % new orders, 35 %
    cancels, 10 % replaces and 5 % orders that cross the market. The sessions of the flow market
    share the sum of their windows, of at most 32 sessions.
    """
    from replicated_exchange.harness.bench.throughput import Load, run_throughput

    if options["kill_leader"] and (options["snapshot"] or options["backup"]):
        raise click.UsageError("--snapshot and --backup need all nodes: leave out --kill-leader")
    seconds = seconds or (70.0 if options["whole"] else 8.0)  # the first checkpoint is due at 60 s
    return run_throughput(Load(warm_up_s=warm_up, seconds=seconds, **flow, **options))


@_measurement("partitions", "--only scaling --json")
@click.option(
    "--only",
    "parts",
    type=click.Choice(["scaling", "leaders", "waits", "isolation"]),
    multiple=True,
    help="Repeatable.  [default: all]",
)
@_number("--rounds", 3, 1, 20, "How often the compared exchanges take turns.")
@_number("--seconds", 5.0, 0.5, 600, "Of each run.")
def partitions(parts: tuple[str, ...], rounds: int, seconds: float) -> Run:
    """Measure what partitions gain and cost.

    scaling: one core stands for one machine, and has one partition with its clients. leaders: the
    CPU time of a leader per request, with one, two and four partitions. waits: accounts with little
    cash alternate between two partitions. isolation: each partition loses all its nodes in turn.
    """
    from replicated_exchange.harness.bench.partitions import run_partitions

    return run_partitions(parts, rounds, seconds)


@verb(bench, "guard", "exchange dev bench guard --flow mixed --json")
@click.option("--flow", "flows", type=_ALL_FLOWS, multiple=True, help="Repeatable.  [default: all]")
@click.option("--program", type=_PROGRAM, callback=_installation, help=f"Measure {_PROGRAM_IS}.")
@_spares
@json_option
def guard(flows: tuple[str, ...], program: Path | None, spares: bool, as_json: bool) -> int:
    """Detect performance regressions by counts, not times.

    Runs each flow of `exchange dev bench throughput` with a full window. Exit 1
    if the share of commands in Python, the waiting commands or the Python calls per request exceed
    their bounds, or if anything was lost, duplicated or unequal. The mixed flow also runs with all
    processes, against bounds on the largest burst of writes and on the bytes per request.
    """
    from replicated_exchange.harness.bench.disk_guard import DISK_BOUNDS
    from replicated_exchange.harness.bench.guard import BOUNDS, MARKET_BOUNDS, run_guard

    facts = _run(run_guard(flows or _ALL_FLOWS.choices, program, spares=spares), "guard")
    if as_json:
        print_json(facts)
    else:
        counts = {**facts["flows"], "bound": BOUNDS, "bound of market": MARKET_BOUNDS}
        rows = [[name, *(str(each[key]) for key in BOUNDS)] for name, each in counts.items()]
        print_table("guard", ["flow", *BOUNDS], rows)
        if disk := facts["disk"]:
            rows = [[key, str(disk[key]), str(bound)] for key, bound in DISK_BOUNDS.items()]
            print_table("disk", ["count", "value", "bound"], rows)
    for problem in facts["problems"]:
        say(problem)
    return EXIT_PROBLEM if facts["problems"] else EXIT_OK


@_measurement("latency", "--orders 2000 --json")
@_number("--orders", 2_000, 10, 100_000)
@entry_option
@durability_option
@tls_option
@fix_options
@cycle_option
@market_options
def latency(**options: Any) -> Run:
    """Measure order latency with one request in flight.

    The latency is the time to the acknowledgement. The same run measures the lowest latency that
    the machine allows.
    """
    from replicated_exchange.harness.bench.latency import run_latency

    return run_latency(**options)


@_measurement("fanout", "--rate 5000 --json")
@_number("--rate", 2_000, 1, 1_000_000)
@_number("--seconds", 5.0, 0.1, 600)
@_number("--warm-up", 1.0, 0, 60)
@_number("--clients", 4, 1, 64)
@_number("--symbols", 8, 1, 100)
@_number("--readers", 0, 0, 150)
@durability_option
@cycle_option
@market_options
def fanout(warm_up: float, **options: Any) -> Run:
    """Measure market data latency from commit to socket.

    Measures both multicast lines of the feed, while OUCH clients send --rate requests a second, and
    --readers ask the market-data process for whole books and read them slowly.
    """
    from replicated_exchange.harness.bench.fanout import Fanout, run_fanout

    return run_fanout(Fanout(warm_up_s=warm_up, **options))


@_measurement("subscribers", "--subscribers 100 --json")
@_number("--subscribers", 1, 1, 900, "FIX sessions that subscribe to all instruments.")
@_number("--depth", 10, 0, 1_000, "Levels of each side; 0: all.")
@_number("--rate", 1_000, 1, 1_000_000)
@_number("--seconds", 5.0, 0.1, 600)
@_number("--clients", 2, 1, 64)
@_number("--symbols", 8, 1, 100)
@durability_option
def subscribers(**options: Any) -> Run:
    """Measure the CPU time of market data over FIX.

    OUCH clients send --rate requests a second, while --subscribers receive bids, offers and trades
    as incremental refreshes.
    """
    from replicated_exchange.harness.bench.subscribers import Subscribers, run_subscribers

    return run_subscribers(Subscribers(**options))


@_measurement("failover", "--trials 20 --json")
@_number("--trials", 20, 1, 1_000)
@_choice("--fault", "kill", ["kill", "stop", "partition", "gateway"])
@durability_option
def failover(**options: Any) -> Run:
    """Measure the failover time.

    This is the time from the leader's failure to the next acknowledged order. Among the faults,
    kill is SIGKILL; stop is SIGSTOP, which leaves the process silent; partition drops all its
    packets. For a partition each node gets its own network namespace, which requires root and
    iproute2.

    The fault gateway is SIGKILL of the FIX gateway that serves. The times are until the port of its
    spare is open, until all clients are logged on there, and until each has its next
    acknowledgement.
    """
    from replicated_exchange.harness.bench.failover import run_failover

    return run_failover(**options)


@_measurement("recovery", "--orders 1000000 --commands 1000000 --json")
@_number("--orders", 100_000, 1, None)
@_number("--symbols", 8, 8, 10_000, "Instruments over which the orders are spread.")
@_number("--special", 0, 0, 100, "Percent of the orders that are icebergs, hidden or stop orders.")
@_number("--names", 0, 0, None, "Client order IDs that closed orders have used.")
@_number("--commands", 100_000, 1, None)
@_number(
    "--per-entry",
    100,
    1,
    10_000,
    "Commands in one log entry: 100 arrive together under load, 1 on a quiet day.",
)
@_number("--seconds", 5.0, 0.1, 600, "Seconds of trading without a snapshot, for comparison.")
@durability_option
def recovery(**options: Any) -> Run:
    """Measure the restart of a node with many open orders.

    Loads a snapshot of --orders open orders, replays --commands of the journal after
    it, and watches whether matching pauses while the next snapshot is taken.
    """
    from replicated_exchange.harness.bench.recovery import run_recovery

    return run_recovery(**options)


@_measurement("reader", "--commands 1000000 --json")
@_number(
    "--commands",
    300_000,
    1_000,
    10_000_000,
    "Number of commands whose events the reader must read.",
)
@_number(
    "--per-entry",
    100,
    1,
    10_000,
    "Commands in one log entry: 100 arrive together under load, 1 on a quiet day.",
)
@_number("--seconds", 6.0, 0.1, 600, "Seconds of trading in each of the three conditions.")
@durability_option
def reader(**options: Any) -> Run:
    """Measure an EventReader and its load on the nodes.

    A reader of all events catches up on an idle exchange. Then a client trades without a reader,
    with one that follows, and with one that catches up again and again.
    """
    from replicated_exchange.harness.bench.reader import run_reader

    return run_reader(**options)


@_measurement("store", "--commands 3000000 --json")
@_number("--commands", 300_000, 1_000, 30_000_000, "Number of commands whose events are stored.")
@_number("--accounts", 500, 2, 900, "Number of accounts that send the commands.")
@click.option("--postgres", default="", metavar="URL", help="An empty database.  [default: SQLite]")
@click.option(
    "--password-file",
    type=click.Path(True, path_type=Path, resolve_path=True),
    help="File with the password of that database.",
)
def store(**options: Any) -> Run:
    """Measure the reporting store's speed, memory and size.

    The post-trade process catches up on the events of an idle exchange, which are all of one day.
    """
    from replicated_exchange.harness.bench.store import run_store

    return run_store(**options)


@_measurement("monitoring", "--json")
@_number("--requests", 200, 1, 10_000)
@_number("--seconds", 8.0, 0.1, 3_600)
def monitoring(**options: Any) -> Run:
    """Measure the cost of monitoring for the leader.

    Reports the CPU time for one request of /metrics or /status, and per second with no reader and
    with 20 readers that never pause.
    """
    from replicated_exchange.harness.bench.monitoring import run_monitoring

    return run_monitoring(**options)


@_measurement("reference-data", "--json")
@_number("--accounts", 10_000, 0, 90_000)
@_number("--instruments", 8_000, 0, 60_000)
@durability_option
def reference_data(**options: Any) -> Run:
    """Measure loading reference data during trading.

    Reports the time of `exchange config apply` with CSV files of accounts and instruments, and how
    long orders wait for their answer before, during and after it.
    """
    from replicated_exchange.harness.bench.reference_data import run_reference_data

    return run_reference_data(**options)


@verb(bench, "stalls", "exchange dev bench stalls --orders 100000 --only hash,sweep-limit --json")
@_number(
    "--orders",
    1_000_000,
    10_000,
    5_000_000,
    "Number of open orders. A single command affects a tenth as many.",
)
@click.option(
    "--only",
    metavar="NAME,...",
    multiple=True,
    help="Run only these scenarios; repeatable. A wrong name lists all.",
)
@_number("--limit-ms", 25.0, 0.1, 600_000, "Longest wait, in CPU time of the leader.")
@durability_option
@json_option
def stalls(only: tuple[str, ...], as_json: bool, **options: Any) -> int:
    """Measure how long expensive commands delay orders.

    Runs hashes, snapshots, auctions, sweeps, mass cancels, queries and the commands of operators
    while another client enters one order after the other in another instrument. Exit 1 if an order
    waits for longer than the limit, or if a command has not done its work. Needs Linux.
    """
    from replicated_exchange.harness.bench.stalls.run import run_stalls
    from replicated_exchange.harness.bench.stalls.scenarios import SCENARIOS

    names = [name.strip() for each in only for name in each.split(",")]
    if unknown := [name for name in names if name not in SCENARIOS]:
        known = ", ".join(SCENARIOS)
        raise click.UsageError(f"there is no scenario {unknown[0]!r}. --only takes: {known}")
    if not Path("/proc/self/schedstat").exists():
        raise click.UsageError("this measurement reads /proc/PID/schedstat: run it on Linux")
    facts = _run(run_stalls(only=names, **options), "stalls")
    if as_json:
        print_json(facts)
    else:
        keys = ("seconds", "wait_ms", "wait_cpu_ms")
        results = facts["scenarios"].items()
        rows = [[name, *(str(each.get(key, "")) for key in keys)] for name, each in results]
        columns = ["scenario", "took s", "longest wait ms", "in the leader's CPU ms"]
        print_table(f"stalls with {facts['open_orders']:,} open orders", columns, rows)
    for problem in facts["problems"]:
        say(problem)
    return EXIT_PROBLEM if facts["problems"] else EXIT_OK


@_measurement("web", "--rate 2000 --readers 1000 --json")
@_number("--rate", 2_000, 1, 100_000)
@_number("--seconds", 8.0, 0.1, 3_600)
@_number("--warm-up", 2.0, 0, 60)
@_number("--window", 0, 0, 1_000, "Keep so many requests in flight, instead of a fixed rate.")
@_number("--connections", 32, 1, 1_000, "Connections for orders over REST.")
@click.option(
    "--request-ids",
    is_flag=True,
    help="Give each REST request a header of its own.",
)
@click.option(
    "--flow",
    type=click.Choice(["pairs", "plain", "market"]),
    default="pairs",
    show_default=True,
    help="pairs: only new orders, half of which trade. plain: the usual mix of orders, cancels and "
    "changes. market: that mix with UUIDs, request IDs, GTD orders and stops.",
)
@click.option("--stream", is_flag=True, help="Send the orders over one WebSocket per account.")
@_number(
    "--readers", 0, 0, 10_000, "WebSocket clients that each subscribe to a symbol during the run."
)
@_number("--interval-ms", 20, 0, 60_000, "The intervalMs of the readers.")
@_number("--idle", 0, 0, 50_000, "Further WebSocket clients, which get only heartbeats.")
@click.option("--program", type=_PROGRAM, callback=_installation, help=f"Measure {_PROGRAM_IS}.")
@durability_option
@click.option("--access-log", is_flag=True, help="Let the gateway write its access log.")
def web(warm_up: float, **options: Any) -> Run:
    """Measure web orders and ticks at a fixed rate.

    The latency runs from the time at which a request was due until its complete response,
    including the fills. `tick_us` runs from an order's entry into the log until a reader has the
    first tick that includes the order.
    """
    from replicated_exchange.harness.bench.web import WebLoad, run_web

    if options["readers"] and options["flow"] != "pairs":
        raise click.UsageError("--readers needs --flow pairs, in which each order changes a tick")
    return run_web(WebLoad(warm_up_s=warm_up, **options))


@_measurement("soak", "--seconds 1800 --json")
@_number("--seconds", 60.0, 1, 86_400)
@_number("--clients", 4, 1, 9)
@window_option
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="Where to make the data folder.  [default: the system's temporary folder]",
)
@durability_option
def soak(**options: Any) -> Run:
    """Check that full load causes no leader election.

    Reports the memory and file sizes of each process at the start and the end. Each order is
    canceled, so the books do not grow. Exit 1 after an election, or if anything was lost,
    duplicated or unequal.
    """
    from replicated_exchange.harness.bench.soak import run_soak

    return run_soak(**options)


@verb(bench, "all", "exchange dev bench all --history bench/history.jsonl --json")
@click.option("--smoke", is_flag=True, help="Run only one second over each protocol.")
@_number("--seconds", 8.0, 0.1, 3_600)
@_number("--warm-up", 2.0, 0, 60)
@_number("--orders", 2_000, 10, 100_000)
@_number("--trials", 20, 0, 1_000)
@click.option("--history", type=_FILE, help="Append this run to a file of JSON lines.")
@durability_option
@json_option
def everything(
    smoke: bool, warm_up: float, history: Path | None, as_json: bool, **options: Any
) -> int:
    """Run every benchmark once and record the results.

    Measures throughput at several windows and rates and across a kill of the leader, latency,
    fanout, failover, and the machine's own speed. Exit 1 if anything was lost, duplicated or
    unequal.
    """
    from replicated_exchange.harness.bench import suite

    facts = _run(suite.run_smoke() if smoke else suite.run_all(warm_up_s=warm_up, **options), "all")
    if history is not None:
        suite.append_to_history(history, facts)
    if as_json:
        print_json(facts)
    else:
        print_table("bench", ["figure", "", "of the machine"], suite.summary(facts))
    problems = suite.problems(facts)
    for problem in problems:
        say(problem)
    return EXIT_PROBLEM if problems else EXIT_OK


@verb(
    bench,
    "compare",
    "exchange dev bench compare --program old/.venv/bin/exchange throughput --entry ouch",
)
@click.option(
    "--program",
    type=_PROGRAM,
    callback=_installation,
    required=True,
    help=f"Compare with {_PROGRAM_IS}.",
)
@_number("--runs", 3, 1, 100, "Runs of each program.")
@json_option
@click.argument("measurement", type=click.Choice(_COMPARABLE))
@click.argument("options", nargs=-1, type=click.UNPROCESSED)
def compare(
    program: Path, runs: int, as_json: bool, measurement: str, options: tuple[str, ...]
) -> int:
    """Compare this installation with another one.

    Runs a measurement with its OPTIONS for both in turn, always with the clients of this
    installation. Prints the medians, and their ratios: this program divided by the other. Exit 1 if
    any run lost or duplicated anything.
    """
    from replicated_exchange.harness.bench.compare import SIDES, RunFailed, run_comparison

    try:
        facts = run_comparison(program, runs, [measurement, *options])
    except RunFailed as error:
        code = EXIT_USAGE if error.exit_code == EXIT_USAGE else EXIT_PROBLEM
        raise ExitWith(code, f"bench compare: {error}") from error
    if as_json:
        print_json(facts)
    else:
        columns = [*SIDES, "ratio"]
        rows = [
            [name, *("" if figure[key] is None else f"{figure[key]:,.10g}" for key in columns)]
            for name, figure in facts["figures"].items()
        ]
        print_table(f"{measurement}, runs of each program: {runs}", ["median", *columns], rows)
    for problem in facts["problems"]:
        say(problem)
    return EXIT_PROBLEM if facts["problems"] else EXIT_OK


compare.ignore_unknown_options = True  # they belong to the measurement


@verb(bench, "report", "exchange dev bench report bench/history.jsonl --html bench.html")
@click.argument("history", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option("--html", "page", type=_FILE, required=True, help="The page to write.")
def report(history: Path, page: Path) -> int:
    """Write the last recorded run as a page with plots."""
    from replicated_exchange.harness.bench.html_report import ReportError, make_page
    from replicated_exchange.harness.bench.suite import read_history

    try:
        lines = read_history(history)
        if not lines:
            raise ReportError(f"{history} is empty")
        page.write_text(make_page(lines[-1]))
    except (ReportError, ValueError, OSError) as error:
        raise ExitWith(EXIT_USAGE, f"bench report: {error}") from error
    say(f"{page}: the run of {lines[-1]['at']}")
    return EXIT_OK
