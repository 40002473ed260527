"""Sends traces as OpenTelemetry spans. It needs the extra [trace]."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from hashlib import blake2b
from typing import Final

from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult
from opentelemetry.sdk.util.instrumentation import InstrumentationScope
from opentelemetry.trace import SpanContext, SpanKind, TraceFlags

from replicated_exchange.exchange.tracing.spans import Span, Trace

_TRACES_PER_REQUEST: Final = 50
_TIMEOUT_S: Final = 5
_SCOPE: Final = InstrumentationScope("replicated-exchange")


def exporter_for(protocol: str, url: str) -> SpanExporter:
    """`protocol` is "otlp" (over HTTP) or "zipkin". Raises ImportError."""
    if protocol == "zipkin":
        from opentelemetry.exporter.zipkin.json import ZipkinExporter  # noqa: PLC0415

        return ZipkinExporter(endpoint=url, timeout=_TIMEOUT_S)
    from opentelemetry.exporter.otlp.proto.http import trace_exporter  # noqa: PLC0415

    return trace_exporter.OTLPSpanExporter(endpoint=url, timeout=_TIMEOUT_S)


def send(exporter: SpanExporter, traces: Sequence[Trace], exchange_id: str) -> int:
    """Return how many of the first traces the receiver has taken."""
    for start in range(0, len(traces), _TRACES_PER_REQUEST):
        by_process: dict[Resource, list[ReadableSpan]] = {}
        for trace in traces[start : start + _TRACES_PER_REQUEST]:
            for span in spans_of(trace, exchange_id):
                by_process.setdefault(span.resource, []).append(span)
        try:
            # Zipkin's exporter gives all spans of a request the service of the first.
            for spans in by_process.values():
                if exporter.export(spans) is not SpanExportResult.SUCCESS:
                    return start
        except OSError:
            return start
    return len(traces)


def spans_of(trace: Trace, exchange_id: str) -> Iterator[ReadableSpan]:
    """The request's span, and its stages as children. A second export has the same ids."""

    def made(span: Span, parent: SpanContext | None, **attributes: str | int) -> ReadableSpan:
        digest = blake2b(f"{trace.trace_id} {span.name} {span.process}".encode(), digest_size=8)
        ids = int(trace.trace_id, 16), int.from_bytes(digest.digest())
        return ReadableSpan(
            span.name,
            SpanContext(*ids, is_remote=False, trace_flags=TraceFlags(TraceFlags.SAMPLED)),
            parent,
            _resource(span.process, exchange_id),
            {f"exchange.{name}": value for name, value in attributes.items() if value != ""},
            kind=SpanKind.INTERNAL if parent else SpanKind.SERVER,
            start_time=span.start_ns,
            end_time=span.end_ns,
            instrumentation_scope=_SCOPE,
        )

    root = made(
        trace.root,
        None,
        session=trace.request.session,
        client_order_id=trace.request.client_order_id,
        symbol=trace.request.symbol,
        protocol=trace.protocol,
        log_index=trace.log_index,
        term=trace.term,
        entry_commands=trace.entry_commands,
        feed_messages=trace.feed_messages,
        clock_shift_ns=trace.clock_shift_ns,
        partition="" if trace.partition is None else trace.partition,  # "" is left out
    )
    yield root
    for span in trace.spans:
        yield made(span, root.context)


@cache
def _resource(process: str, exchange_id: str) -> Resource:
    namespace = {"service.namespace": exchange_id} if exchange_id else {}
    return Resource({"service.name": process, **namespace})
