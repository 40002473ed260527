"""The comparison of two installations, and the CPU times that it compares."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

from replicated_exchange import native
from replicated_exchange.harness.bench.compare import compared
from replicated_exchange.harness.bench.usage import by_role, cpu_of_children
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_WEB, LocalExchangeError, new_local_exchange

BUSY = "import time\nwhile time.process_time() < 0.2: pass\nprint(flush=True); input()"


def test_the_cpu_time_of_a_child_counts_while_it_runs_and_after_its_end():
    parent = f"""
import subprocess, sys
subprocess.run([sys.executable, "-c", {BUSY!r}])
print(flush=True); input()
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen([sys.executable, "-c", parent], **pipes) as process:
        for _ in ("running", "ended"):
            process.stdout.readline()
            assert 0.18 <= cpu_of_children([process.pid]) < 0.39
            process.stdin.write(b"\n")


def test_roles_do_not_depend_on_the_election():
    used = {"node-1": 1, "node-2": 4, "node-3": 2, "gateway-fix": 8, "gateway-fix-2": 16}
    assert by_role(used | {"node-children": 32}, leader_id=2) == {
        "leader": 4, "followers": 3, "gateway-fix": 24, "node-children": 32,
    }  # fmt: skip


def test_a_ratio_is_that_of_the_medians():
    def runs(*totals, share=None):
        return [{"cpu_us_by_role": {"total": n}, "python_share": share, "lost": 0} for n in totals]

    figures = compared({"other": runs(10, 90, 20), "this": runs(5, 4, 30, share=0.5)})
    assert {
        name: (each["other"], each["this"], each["ratio"]) for name, each in figures.items()
    } == {
        "cpu_us_by_role.total": (20, 5, 0.25),
        "python_share": (None, 0.5, None),
    }


def compare(program, *words, **options):
    line = [
        sys.executable,
        "-m",
        "replicated_exchange",
        "bench",
        "compare",
        "--program",
        program,
        *words,
    ]
    return subprocess.run(
        line, capture_output=True, text=True, timeout=scaled(120), check=False, **options
    )


def script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


OLDER = """
grep -q '^\\[risk]' "$3" && key=risk
grep -q '^name = ' "$3" && key='instruments[1].name'
grep -q '^web = ' "$3" && key=addresses.web
[ -z "$key" ] || echo "exchange: configuration: $key: there is no such key; did you mean" >&2
"""


def test_each_key_that_the_other_program_lacks_is_omitted(tmp_path):
    other = new_local_exchange(tmp_path / "a", program=script(tmp_path / "older", OLDER)).config
    this = new_local_exchange(tmp_path / "b").config
    assert (this.risk.enabled, other.risk.enabled) == (True, False)
    assert (this.instruments[0].name, other.instruments[0].name) == ("Apple Inc.", "")
    assert (other.accounts, other.fix) == (this.accounts, this.fix)


@pytest.mark.parametrize(
    ("key", "load"),
    [
        ("addresses.web", {"changes": WITH_WEB}),
        ("instruments.name", {"more": '[[instruments]]\nsymbol = "NEW"\nname = "New"\n'}),
    ],
)
def test_a_key_that_the_load_needs_is_not_omitted(key, load, tmp_path):
    with pytest.raises(LocalExchangeError, match=f"cannot run this load: it has no setting {key}"):
        new_local_exchange(tmp_path, program=script(tmp_path / "older", OLDER), **load)


@pytest.mark.long
@pytest.mark.processes
def test_the_other_program_runs_the_exchange_apart_from_this_tree(tmp_path):
    """The other installation is this one without its core."""
    seen = tmp_path / "seen"
    script(
        tmp_path / "other",
        f'[ "$1" = up ] && echo "$(pwd -P) ${{PYTHONPATH-none}}" >> {seen}\n'
        f'EXCHANGE_PYTHON_ONLY=1 exec {sys.executable} -m replicated_exchange "$@"',
    )
    load = [
        "throughput",
        "--rate=200",
        "--seconds=1",
        "--warm-up=0.3",
        "--clients=1",
        "--symbols=1",
    ]
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    done = compare("other", "--runs=1", *load, "--json", cwd=tmp_path, env=environment)
    assert done.returncode == 0, done.stderr
    figures = json.loads(done.stdout)["figures"]
    assert figures["python_share"]["other"] == 1
    assert (figures["python_share"]["this"] < 0.5) == native.IS_COMPILED
    assert figures["cpu_us_by_role.leader"]["ratio"] > 0
    assert figures["ack_us.p50"]["ratio"] > 0
    folder, python_path = seen.read_text().split()
    assert (folder.endswith("/data"), python_path) == (True, "none")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("option", "code", "said"), [("--tls", 1, "not ready"), ("--no-such", 2, "--no-such")]
)
def test_a_run_without_a_result_ends_the_comparison(option, code, said, tmp_path):
    text = '[ "$1" = --version ] && echo "exchange, version 1"'
    done = compare(script(tmp_path / "other", text), "latency", option)
    assert (done.returncode, "Traceback" in done.stderr) == (code, False)
    assert said in done.stderr


@pytest.mark.processes
@pytest.mark.parametrize("text", ["no program", "#!/bin/sh\necho hello"])
def test_a_file_that_is_no_exchange_is_refused(text, tmp_path):
    (tmp_path / "other").write_text(text)
    (tmp_path / "other").chmod(0o755)
    done = compare(tmp_path / "other", "latency")
    assert (done.returncode, "Traceback" in done.stderr) == (2, False)
    assert "does not print the version of an exchange" in done.stderr
