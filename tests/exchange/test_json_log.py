"""With log_format = "json" each line of a log is one object, whatever its texts contain."""

from __future__ import annotations

import json
import logging

import pytest

from replicated_exchange.exchange.machine import log


def logged(tmp_path, message, *arguments, error=None):
    path = tmp_path / "node-1.log"
    handler = log.BackgroundHandler(log.LogFile(path), log.JsonFormatter("node-1"))
    info = error and (type(error), error, None)
    record = logging.LogRecord(
        "replicated_exchange.cluster.node.node", logging.ERROR, "", 0, message, arguments, info
    )
    record.created, record.msecs = 1_800_000_000.25, 250
    handler.handle(record)
    handler.flush()
    (line,) = path.read_text(encoding="ascii").splitlines()
    return json.loads(line)


def test_a_line_has_its_fields_and_the_text_of_a_client_stays_text(tmp_path):
    name = 'a"}\n{"level":"info\x1b\udc80é'
    assert logged(tmp_path, "%s logs on", name, error=ValueError("two\nlines")) == {
        "time": "2027-01-15T08:00:00.250Z",
        "level": "error",
        "process": "node-1",
        "logger": "cluster.node.node",
        "message": f"{name} logs on",
        "exception": "ValueError: two\nlines",
    }


@pytest.mark.parametrize("character", ["a", "\x00", "😀"])
def test_a_long_line_is_shortened_and_stays_json(tmp_path, character):
    line = logged(tmp_path, "start" + character * 50_000, error=ValueError("x" * 50_000 + "end"))
    assert line["message"].startswith("start" + character)
    assert line["exception"].endswith("xend")


def test_a_wrong_call_of_the_logger_is_reported_as_json(tmp_path):
    assert "cannot be formatted" in logged(tmp_path, "%d", "text")["message"]
