"""The alerts of all partitions as one list. An alert and its case belong to the partition of the
event that its id names."""

from __future__ import annotations

import heapq
import json
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from operator import itemgetter
from typing import Any, TypeAlias
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.gaps import shard_among
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, CommandKind, NoteSurveillance, WorkCase
from replicated_exchange.oms.operators.surveillance import CLOSE
from replicated_exchange.posttrade.surveillance import case_files
from replicated_exchange.posttrade.surveillance.answers import (
    AlertExport,
    AlertList,
    AlertPage,
    SettingsAnswer,
)

AskAlerts: TypeAlias = Callable[[str, Mapping[str, object]], Any]
"""Asks one partition a question of questions.py. The question decides the type of the answer, so
the caller names it (answers.py)."""


def partition_of_alert(alert_id: str, count: int) -> int:
    """Home for an id that names none of so many partitions."""
    number = alert_id.rpartition("-")[2]
    is_number = number.isascii() and number.isdigit() and len(number) < 19
    return shard_among(count, int(number)) if is_number else 0


def partitions_of_command(command: Command, count: int) -> Sequence[int]:
    """Where a WorkCase or a NoteSurveillance belongs. Every partition needs the settings."""
    if command[0] == CommandKind.WORK_CASE:
        return [partition_of_alert(wire.read(WorkCase, command).alert, count)]
    note = wire.read(NoteSurveillance, command)
    if note.topic == CLOSE:
        return [partition_of_alert(note.subject, count)]
    return range(count)


def merged(partitions: Sequence[AskAlerts], question: str, values: Mapping[str, Any]) -> Any:
    """Raises as the `partitions` do. The settings are those of home, and `differing` lists the
    partitions that have others."""
    if "id" in values:
        return partitions[partition_of_alert(values["id"], len(partitions))](question, values)
    if question == "list":
        return _list(partitions, values)
    if question == "export":
        return _export(partitions, values)
    return _settings([ask(question, values) for ask in partitions])


def _settings(answers: Sequence[SettingsAnswer]) -> SettingsAnswer:
    # Each partition numbers its own events, so that number is no difference.
    own = [{**each, "event_seq": 0} for each in answers]
    differing = [number for number, each in enumerate(own) if each != own[0]]
    return {**answers[0], "differing": differing}


def _joined(pages: Sequence[AlertList], most: int | None = None) -> AlertList:
    alerts = heapq.merge(
        *(each["alerts"] for each in pages), key=itemgetter("time_ns"), reverse=True
    )
    return {
        **pages[0],
        "total": sum(each["total"] for each in pages),
        "open": sum(each["open"] for each in pages),
        "alerts": list(islice(alerts, most)),
        "gaps": [gap for each in pages for gap in each["gaps"]],
    }


def _list(partitions: Sequence[AskAlerts], values: Mapping[str, Any]) -> AlertPage:
    """The cursor is those of the partitions, with commas between them."""
    before = values.get("before", "")
    cursors = before.split(",") if before else [""] * len(partitions)
    if len(cursors) != len(partitions):
        raise ValueError(f"`before` cannot be {before!r}: give the `next` of the previous page")
    pages: list[AlertPage] = [
        ask("list", {**values, "before": at}) for ask, at in zip(partitions, cursors, strict=True)
    ]
    found = _joined(pages, values.get("limit", 100))
    for alert in found["alerts"]:
        partition = partition_of_alert(alert["id"], len(partitions))
        cursors[partition] = f"{alert['event_seq']}.{alert['id']}"
    is_cut = len(found["alerts"]) < sum(len(each["alerts"]) for each in pages)
    has_more = is_cut or any(each["next"] for each in pages)
    return {**found, "next": ",".join(cursors) if has_more else ""}


def _export(partitions: Sequence[AskAlerts], values: Mapping[str, Any]) -> AlertExport:
    files: list[AlertExport] = [ask("export", {**values, "format": "json"}) for ask in partitions]
    found = _joined([json.loads(each["text"] or "") for each in files])
    text = case_files.list_file(found, values["format"], ZoneInfo(values.get("zone", "UTC")))
    return {**files[0], "text": text, "total": found["total"], "gaps": found["gaps"]}
