"""The suite notices a test that starts an exchange without its marker, or leaves a process."""

import asyncio
import os
import signal
import subprocess
import sys
import uuid

import pytest
from support.child_processes import OWNER, end_leftovers, starts_an_exchange


@pytest.mark.parametrize(
    ("line", "starts"),
    [
        ("python -P -m replicated_exchange up --dir x", True),
        (".venv/bin/exchange gateway fix", True),
        (".venv/bin/exchange run node --id 1", True),
        ("python tests/cluster/node_process.py 1", True),
        ("python -m replicated_exchange kill node", False),
        ("python -m replicated_exchange", False),
        ("node --check page.js", False),
    ],
)
def test_which_command_lines_start_an_exchange(line: str, starts: bool) -> None:
    assert starts_an_exchange(line.split()) is starts


def test_a_test_without_the_marker_cannot_start_an_exchange() -> None:
    with pytest.raises(pytest.fail.Exception, match=r"add @pytest\.mark\.processes"):
        subprocess.run([sys.executable, "-m", "replicated_exchange", "up", "--help"], check=False)


async def test_the_same_holds_on_uvloop_where_other_programs_still_start() -> None:
    with pytest.raises(pytest.fail.Exception, match=r"add @pytest\.mark\.processes"):
        await asyncio.create_subprocess_exec(
            sys.executable, "-m", "replicated_exchange", "up", "--help"
        )
    assert await (await asyncio.create_subprocess_exec("true")).wait() == 0


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_process_that_is_left_is_named_and_killed() -> None:
    owner = uuid.uuid4().hex
    line = [sys.executable, "-c", "print(flush=True); input()"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(line, env=os.environ | {OWNER: owner}, **pipes) as child:
        child.stdout.readline()
        (leftover,) = end_leftovers(owner, ending_s=0)
        assert child.wait() == -signal.SIGKILL
    assert (leftover.pid, leftover.test) == (child.pid, os.environ["PYTEST_CURRENT_TEST"])
    assert end_leftovers(owner) == []
