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
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.operators.surveillance import CLOSE
from replicated_exchange.posttrade.surveillance import case_files

Facts: TypeAlias = dict[str, Any]
AskAlerts: TypeAlias = Callable[[str, Mapping[str, Any]], Facts]
"""Asks one partition a question of questions.py."""


def partition_of_alert(alert_id: str, count: int) -> int:
    """Home for an id that names none of so many partitions."""
    number = alert_id.rpartition("-")[2]
    is_number = number.isascii() and number.isdigit() and len(number) < 19
    return shard_among(count, int(number)) if is_number else 0


def partitions_of_command(command: Command, count: int) -> Sequence[int]:
    """Where a WorkCase or a NoteSurveillance belongs. Every partition needs the settings."""
    if command[0] == CommandKind.WORK_CASE or command[1] == CLOSE:
        return [partition_of_alert(command[2], count)]
    return range(count)


def merged(partitions: Sequence[AskAlerts], question: str, values: Mapping[str, Any]) -> Facts:
    """Raises as the `partitions` do. The settings are those of home, and `differing` lists the
    partitions that have others."""
    if "id" in values:
        return partitions[partition_of_alert(values["id"], len(partitions))](question, values)
    if question == "list":
        return _list(partitions, values)
    if question == "export":
        return _export(partitions, values)
    answers = [ask(question, values) for ask in partitions]
    own = [each | {"event_seq": 0} for each in answers]
    return answers[0] | {"differing": [n for n, each in enumerate(own) if each != own[0]]}


def _joined(pages: Sequence[Facts], most: int | None = None) -> Facts:
    alerts = heapq.merge(
        *(each["alerts"] for each in pages), key=itemgetter("time_ns"), reverse=True
    )
    return pages[0] | {
        **{name: sum(each[name] for each in pages) for name in ("total", "open")},
        "alerts": list(islice(alerts, most)),
        "gaps": [gap for each in pages for gap in each["gaps"]],
    }


def _list(partitions: Sequence[AskAlerts], values: Mapping[str, Any]) -> Facts:
    """The cursor is those of the partitions, with commas between them."""
    before = values.get("before", "")
    cursors = before.split(",") if before else [""] * len(partitions)
    if len(cursors) != len(partitions):
        raise ValueError(f"`before` cannot be {before!r}: give the `next` of the previous page")
    pages = [
        ask("list", {**values, "before": at}) for ask, at in zip(partitions, cursors, strict=True)
    ]
    found = _joined(pages, values.get("limit", 100))
    for alert in found["alerts"]:
        cursors[partition_of_alert(alert["id"], len(partitions))] = "{event_seq}.{id}".format(
            **alert
        )
    is_cut = len(found["alerts"]) < sum(len(each["alerts"]) for each in pages)
    return found | {"next": ",".join(cursors) if is_cut or any(p["next"] for p in pages) else ""}


def _export(partitions: Sequence[AskAlerts], values: Mapping[str, Any]) -> Facts:
    files = [ask("export", {**values, "format": "json"}) for ask in partitions]
    found = _joined([json.loads(each["text"]) for each in files])
    text = case_files.list_file(found, values["format"], ZoneInfo(values.get("zone", "UTC")))
    return files[0] | {"text": text, "total": found["total"], "gaps": found["gaps"]}
