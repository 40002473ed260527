"""The shares of the processors, as Linux reports them for real processes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from replicated_exchange.cluster.machine import priority

SESSION = Path("/proc/self/autogroup")
REPORT = f"""
import json, os, pathlib, runpy, sys
runpy.run_path({priority.__file__!r})[sys.argv[1]]()
session = pathlib.Path({str(SESSION)!r})
words = session.read_text().split() if session.exists() else None
print(json.dumps([os.nice(0), os.sched_getscheduler(0), os.getsid(0), words]))
"""
NICER = min(19, os.nice(0) + priority.NICENESS)


def after(call):
    return json.loads(subprocess.check_output([sys.executable, "-c", REPORT, call]))


def own_session():
    return SESSION.read_text().split() if SESSION.exists() else None


def test_a_helper_gives_way_to_the_processes_of_all_sessions():
    before = own_session()
    niceness, policy, session, words = after("give_way_as_helper")
    assert (niceness, policy) == (NICER, os.SCHED_BATCH)
    assert session != os.getsid(0)
    assert before is None or words[1:] == ["nice", str(priority.NICENESS)]
    assert own_session() == before


def test_a_command_leaves_the_session_of_its_terminal_as_it_is():
    expected = [NICER, os.SCHED_BATCH, os.getsid(0), own_session()]
    assert after("give_way") == expected


def test_threads_that_start_later_get_the_short_slices():
    in_thread = """
import threading
threading.Thread(target=lambda: print(pathlib.Path("/proc/thread-self/sched").read_text())).start()
"""
    said = subprocess.check_output(
        [sys.executable, "-c", REPORT + in_thread, "give_way"], text=True
    )
    facts = dict(re.findall(r"^(\S+) +: +(\d+)$", said, re.MULTILINE))
    assert (int(facts["policy"]), int(facts["prio"])) == (os.SCHED_BATCH, 120 + NICER)
    if [*map(int, re.findall(r"\d+", os.uname().release))] >= [6, 12]:
        assert int(facts["se.slice"]) == priority.SLICE_NS
