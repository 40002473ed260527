"""Each test belongs to one part, CI has the parts that the table says, and no skip is silent."""

import os
import re
import subprocess
import sys

import pytest
from support.parts import PARTS, ROOT, candidates, part_of
from support.selection import SKIPS

SAMPLE = """
import pytest
from support.seeds import seeds

@pytest.mark.parametrize("seed", [1, 2, 3])
def test_fixed(seed): pass

@pytest.mark.parametrize("seed", seeds(range(4), in_ci=2))
def test_random(seed): pass
"""


def run_pytest(folder, source, *words, **variables):
    (folder / "tests").mkdir(exist_ok=True)
    (folder / "tests" / "test_sample.py").write_text(source)
    variables |= {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    line = [sys.executable, "-m", "pytest", "-p", "support.selection", "-v", *words]
    return subprocess.run(
        line, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False
    )


@pytest.mark.parametrize(
    ("file", "names", "part"),
    [
        ("oms/test_new.py", "", "quick"),
        ("web/test_new.py", "embedded slow", "embedded"),
        ("web/test_new.py", "embedded quick", "quick"),
        ("posttrade/test_new.py", "services postgres_server", "servers"),
        ("posttrade/test_new.py", "services kafka_server", "kafka-and-s3"),
        ("guides/test_new.py", "processes", "processes"),
        ("guides/test_new.py", "processes long", "guides"),
        ("interop/test_new.py", "", "interop"),
    ],
)
def test_the_first_part_that_takes_a_test_has_it(file, names, part):
    assert part_of(candidates(file), {*names.split()}) == part


@pytest.mark.parametrize("part", PARTS.values(), ids=PARTS)
def test_a_row_names_files_that_exist_and_says_when_ci_has_it(part):
    for pattern in (*part.subject, *(f"tests/{each}" for each in part.files)):
        assert any(ROOT.glob(pattern)), pattern
    assert part.ci in {"always", "changed", "never"}
    assert bool(part.subject) == bool(part.passed) == (part.ci == "changed")


def test_each_run_of_ci_has_the_parts_that_the_table_promises():
    steps = "+".join(re.findall(r"run make part-([a-z+-]+)", (ROOT / ".ci" / "run").read_text()))
    assert {"quick", *steps.split("+")} == {n for n, part in PARTS.items() if part.ci == "always"}


@pytest.mark.slow
def test_only_a_change_of_its_subject_brings_a_part_back(tmp_path):
    def commit(*files):
        for file in files:
            (tmp_path / file).write_text(str(files))
        for words in ("add -A", "-c user.name=a -c user.email=a@example.com commit -qm text"):
            subprocess.run(["git", *words.split()], cwd=tmp_path, check=True)

    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / "native").mkdir()
    commit("native/a.c", "README.md")
    commit("README.md")
    part = PARTS["sanitizers"]._replace(passed="HEAD~")
    assert not part.has_changed(tmp_path)
    assert part._replace(passed="0" * 8).has_changed(tmp_path)
    (tmp_path / "native" / "new.c").touch()
    assert part.has_changed(tmp_path)
    commit("native/new.c")
    assert part.has_changed(tmp_path)


@pytest.mark.slow
def test_a_seed_is_left_out_only_if_its_test_says_so(tmp_path):
    def tests_of(part):
        return re.findall(
            r"::test_(\S+) PASSED", run_pytest(tmp_path, SAMPLE, "--part", part).stdout
        )

    assert tests_of("quick") == ["fixed[1]", "fixed[2]", "fixed[3]", "random[0]"]
    assert tests_of("slow+embedded") == ["random[1]"]
    assert tests_of("long") == ["random[2]", "random[3]"]
    assert "quik is no part" in run_pytest(tmp_path, SAMPLE, "--part", "quik").stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "reason", "code"),
    [
        ("def test_it(): pytest.skip(REASON)", "only root may", 1),
        ("pytest.skip(REASON, allow_module_level=True)", "needs Chromium", 1),
        ("def test_it(): pytest.skip(REASON)", "systemd is not installed", 0),
    ],
)
def test_ci_fails_on_a_skip_that_is_not_listed_and_names_all(tmp_path, source, reason, code):
    source, skips = f"import pytest\nREASON = {reason!r}\n{source}", tmp_path / "skips"
    done = run_pytest(tmp_path, source, "-p", "xdist.plugin", "-n1", **{SKIPS: str(skips)})
    assert done.returncode == code, done.stdout
    assert skips.read_text() == f"tests/test_sample.py: {reason}\n"
