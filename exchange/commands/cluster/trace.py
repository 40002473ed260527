"""trace: where the time of sampled orders went."""

from __future__ import annotations

import contextlib
import logging
import signal
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Final, Literal, NamedTuple
from urllib.parse import urlsplit

import click

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.exchange.commands.dates import (
    local_calendar,
    time_range,
    time_range_options,
)
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_USAGE,
    ExitWith,
    Failed,
    cli,
    config_verb,
    named_partition,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal.output import (
    Table,
    counted,
    print_json,
    report,
    say,
    shown_zone,
    tell,
    wants_json,
    warn,
)
from replicated_exchange.exchange.tracing.collector import Collector
from replicated_exchange.exchange.tracing.spans import BESIDE, STAGES, Trace, summary

if TYPE_CHECKING:
    from replicated_exchange.exchange.tracing.spans import StageRow

_FOLLOW_S: Final = 2.0
_UNSENT_MAX: Final = 10_000
_BAR: Final = 22
_PATHS: Final = {"otlp": "/v1/traces", "zipkin": "/api/v2/spans"}


class _Receiver(NamedTuple):
    """`send` returns how many of the first traces were taken. `name` has no credentials."""

    name: str
    send: Callable[[Sequence[Trace]], int]


@config_verb(cli, "cluster trace", "exchange cluster trace --from 5m --otlp http://127.0.0.1:4318")
@click.argument("name", required=False, metavar="[ID]")
@time_range_options
@click.option("--since", type=click.IntRange(1, 10**9), hidden=True)
@click.option("--gateway", metavar="NAME", help="Only of this process, such as gateway-fix.")
@click.option("--session", metavar="NAME", help="Only of this session.")
@click.option("--symbol", help="Only requests that name this instrument.")
@click.option(
    "--slowest", type=click.IntRange(0, 1_000), default=5, show_default=True, help="Rows to list."
)
@click.option("--otlp", metavar="URL", help="Send the spans to this OTLP/HTTP receiver.")
@click.option("--zipkin", metavar="URL", help="Send the spans to this Zipkin receiver.")
@click.option("--follow", is_flag=True, help="Print or send new traces until interrupted.")
def trace(
    config: Config,
    name: str | None,
    start: str | None,
    end: str | None,
    since: int | None,
    slowest: int,
    otlp: str | None,
    zipkin: str | None,
    follow: bool,
    **only: str | None,
) -> int:
    """Show where the time of sampled orders went, from the gateway to the feed.

    Prints percentiles of each stage, and the slowest requests. With ID, which is a client order
    ID or the start of a trace ID, prints the spans of that request. Exit 1 if no sample has that
    ID, or if the receiver of spans fails.
    """
    sampling = sampling_of(config)
    gateways = [
        each.full_name(process.name)
        for each in config.all_partitions()
        for process in each.processes()
        if process.kind.takes_orders
    ]
    if only["gateway"] not in (None, *gateways):
        raise click.UsageError(f"--gateway {only['gateway']}: choose from {', '.join(gateways)}")
    if otlp and zipkin:
        raise click.UsageError("choose --otlp or --zipkin")
    url = otlp or zipkin
    receiver = _receiver(config, "otlp" if otlp else "zipkin", url) if url else None
    if since and start:
        raise click.UsageError("--from and --since exclude each other")
    first_ns, end_ns = time_range(f"{since}s" if since else start, end, local_calendar(config))

    def is_wanted(each: Trace) -> bool:
        facts = each.request._asdict() | {"gateway": each.root.process}
        return (
            first_ns <= each.root.start_ns < end_ns
            and all(value in (None, facts[key]) for key, value in only.items())
            and (name is None or _is_named(each, name))
        )

    collector = Collector(chosen_partitions(config, named_partition()))
    if follow:
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        if system.owns_process():  # it repeats each failure
            logging.getLogger("opentelemetry").setLevel(logging.CRITICAL)
        unsent: list[Trace] = []
        with contextlib.suppress(KeyboardInterrupt):
            _follow(collector, is_wanted, receiver, unsent)
        if unsent:
            warn(f"{counted(len(unsent), 'trace', 'was', 'were')} not sent")
        return EXIT_OK
    sampled = system.run(collector.read())
    traces = list(filter(is_wanted, sampled))
    for problem in collector.problems.values():
        warn(problem)
    if name is not None and not traces:
        raise Failed(f"no sampled request has the ID {name!r}: {sampling}")
    stages = summary(traces)
    facts = {"one_in": config.trace.one_in, "problems": list(collector.problems.values())}
    parts: list[str | Table] = [f"no request has been sampled: {sampling}"]
    if name is not None:
        parts = [_spans_table(each) for each in traces[-max(slowest, 1) :]]
    elif traces:
        parts = [_stages_table(traces, stages), *_slowest_table(traces, slowest)]
    elif sampled:
        given = [f"--{key} {value}" for key, value in {**only, "since": since}.items() if value]
        parts = [f"no sampled request fits {' '.join(given)}; samples in all: {len(sampled):,}"]
    elif collector.unmatched_ns:
        parts = [about_unmatched(len(collector.unmatched_ns))]
    report(facts | {"stages": stages, "traces": [each.as_json() for each in traces]}, *parts)
    if receiver is not None:
        if (sent := receiver.send(traces)) < len(traces):
            raise Failed(f"{_not_taken(receiver)}; {sent:,} of {len(traces):,} traces were sent")
        say(f"sent {counted(sent, 'trace')} to {receiver.name}")
    return EXIT_OK


def sampling_of(config: Config) -> str:
    """Which requests are sampled, in words. Refuses the command if none is."""
    if not (one_in := config.trace.one_in):
        raise ExitWith(EXIT_USAGE, "trace.one_in is 0: set it to 1000, and restart the processes")
    return f"each gateway samples its first 100 requests, and then 1 in {one_in:,} (trace.one_in)"


def about_unmatched(count: int) -> str:
    """The sentences for requests that only a gateway has sampled."""
    others = "" if named_partition() is None else ", or that concern another partition"
    return (
        f"{counted(count, 'request', 'is', 'are')} left out, because no node has a sample. "
        f"A node takes none of requests that concern no order, such as logons{others}. "
        "It keeps only recent samples, and loses them at a restart"
    )


def period_of(traces: Sequence[Trace]) -> str:
    """Their number and their times, in words."""
    first, last = (_time_text(each.root.start_ns)[:8] for each in (traces[0], traces[-1]))
    return f"{counted(len(traces), 'sampled request')} from {first} to {last} {shown_zone()}"


def _is_named(each: Trace, name: str) -> bool:
    is_trace_id = len(name) >= 8 and each.trace_id.startswith(name)
    return is_trace_id or name == each.request.client_order_id


def _receiver(config: Config, protocol: str, url: str) -> _Receiver:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise click.UsageError(f"--{protocol} needs an address such as http://127.0.0.1:4318")
    parts = parts._replace(path=parts.path.rstrip("/") or _PATHS[protocol])
    try:
        from replicated_exchange.exchange.tracing import export

        exporter = export.exporter_for(protocol, parts.geturl())
    except ImportError as error:
        raise ExitWith(EXIT_USAGE, missing_extra(f"--{protocol}", "trace")) from error
    if system.owns_process():  # it warns at each retry
        logging.getLogger("opentelemetry").setLevel(logging.ERROR)
    shown = parts._replace(netloc=parts.netloc.rpartition("@")[2], query="").geturl()
    return _Receiver(shown, lambda traces: export.send(exporter, traces, config.cluster.id))


def _not_taken(receiver: _Receiver) -> str:
    return f"{receiver.name} has not taken the spans: check that it runs, and its protocol"


def _follow(
    collector: Collector,
    is_wanted: Callable[[Trace], bool],
    receiver: _Receiver | None,
    unsent: list[Trace],
) -> None:
    """Processes and the receiver may come and go. Each problem is reported when it starts and
    when it ends. `unsent` holds the traces that wait for the receiver."""
    known: set[str] = set()
    while True:
        traces: list[Trace] = []
        with contextlib.suppress(Unreachable):
            traces = list(filter(is_wanted, system.run(collector.read())))
        problems = dict(collector.problems)
        if receiver is not None:
            unsent[:] = [*unsent, *traces][-_UNSENT_MAX:]
            del unsent[: receiver.send(unsent)]
            if unsent:
                problems[receiver.name] = (
                    f"{_not_taken(receiver)}; the newest {_UNSENT_MAX:,} traces wait"
                )
        for each in traces:
            if wants_json():
                print_json(each.as_json())
            elif receiver is None:
                tell("{}  {}  {:<40}  {} ms  {}".format(*_row(each).values()))
        for name in sorted(problems.keys() - known):
            warn(problems[name])
        for name in sorted(known - problems.keys()):
            say(f"{name} answers again")
        known = set(problems)
        system.sleep(_FOLLOW_S)


def _time_text(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns / 1e9, shown_zone()):%H:%M:%S.%f}"[:-3]


def _ms(microseconds: float) -> str:
    return f"{microseconds / 1_000:8.3f}"


_PERCENTILES: Final[dict[str, Literal["p50_us", "p90_us", "p99_us", "max_us"]]] = {
    "p50": "p50_us",
    "p90": "p90_us",
    "p99": "p99_us",
    "max": "max_us",
}


def _stages_table(traces: Sequence[Trace], stages: list[StageRow]) -> Table:
    rows = [
        {"stage": row["stage"], "samples": f"{row['samples']:7,}"}
        | {f"{name:>8}": _ms(row[key]) for name, key in _PERCENTILES.items()}
        | {"share": "" if row["share"] is None else f"{100 * row['share']:3.0f} %"}
        for row in stages
    ]
    return Table(f"{period_of(traces)}, in ms", rows)


def _row(each: Trace) -> dict[str, str]:
    longest = max((one for one in each.spans if one.name in STAGES), key=lambda s: s.duration_ns)
    action, session, client_order_id, symbol = each.request
    return {
        "trace": each.trace_id[:8],
        "time": _time_text(each.root.start_ns),
        "request": " ".join(filter(None, (session, action, client_order_id, symbol))),
        "      ms": _ms(each.root.duration_ns / 1_000),
        "longest stage": longest.name,
    }


def _slowest_table(traces: Sequence[Trace], count: int) -> list[str | Table]:
    slowest = sorted(traces, key=lambda each: -each.root.duration_ns)[:count]
    return ["", Table("The slowest", map(_row, slowest))] if slowest else []


def _spans_table(each: Trace) -> Table:
    """Spans beside the answer may end later, or be on another machine's clock."""
    start_ns = each.root.start_ns
    whole_ns = max(max(span.end_ns for span in each.spans) - start_ns, 1)
    rows = []
    for span in (each.root, *each.spans):
        left, right = (_BAR * max(at - start_ns, 0) // whole_ns for at in span[2:])
        left = min(left, _BAR - 1)
        rows.append(
            {
                "span": span.name,
                "process": span.process,
                "   start": _ms((span.start_ns - start_ns) / 1_000),
                "      ms": _ms(span.duration_ns / 1_000),
                "": " " * left + ("-" if span.name in BESIDE else "#") * max(right - left, 1),
            }
        )
    title = (
        f"{each.trace_id}: {_row(each)['request']} at {_time_text(start_ns)} {shown_zone()}; "
        f"log entry {each.log_index} with {counted(each.entry_commands, 'command')}"
    )
    if each.clock_shift_ns:
        title += f"; the leader's clock is corrected by {each.clock_shift_ns / 1e6:+.3f} ms"
    return Table(title, rows)
