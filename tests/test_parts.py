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
    assert bool(part.subject) == (part.ci == "changed")


def test_each_run_of_ci_has_the_parts_that_the_table_promises():
    steps = "+".join(re.findall(r"run make part-([a-z+-]+)", (ROOT / ".ci" / "run").read_text()))
    assert {"quick", *steps.split("+")} == {n for n, part in PARTS.items() if part.ci == "always"}


@pytest.fixture
def checkout(tmp_path):
    """Its part `sanitizers` runs the shell script `recipe`."""
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    for folder in ("native", ".ci"):
        (tmp_path / folder).mkdir()
    files = {"native/a.c": "a", "README.md": "", ".gitignore": "*.so", "recipe": "true"}
    files["Makefile"] = "part-sanitizers:\n\t@sh recipe $(ARGS)\n"
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    subprocess.run(["git", "add", "-A"], cwd=tmp_path, check=True)
    return tmp_path


@pytest.mark.parametrize(
    ("edit", "comes_back"),
    [
        ("echo b > native/a.c", True),
        ("touch native/new.c", True),
        ("rm native/a.c", True),
        ("mv native/a.c native/b.c", True),
        ("echo '<<<<<<<' >> .ci/passed.json", True),
        ("rm -rf .git; touch .git", True),
        ("echo b > README.md; touch native/core.so native/a.c", False),
        ("git -c user.name=a -c user.email=a@example.com commit -qm text", False),
    ],
)
def test_only_a_change_of_its_files_brings_a_part_back(checkout, edit, comes_back):
    part = PARTS["sanitizers"]
    assert part.has_changed(checkout)
    assert part.run(checkout) == 0
    assert not part.has_changed(checkout)
    subprocess.run(["sh", "-c", edit], cwd=checkout, check=True)
    assert part.has_changed(checkout) == comes_back


def test_any_file_but_the_record_brings_the_slow_tests_back(checkout):
    (checkout / "Makefile").write_text("part-slow part-sanitizers:\n\t@true\n")
    for name in "slow", "sanitizers":
        assert PARTS[name].run(checkout) == 0
        assert not PARTS["slow"].has_changed(checkout)
    (checkout / "native/a.c").write_text("b")
    assert PARTS["slow"].has_changed(checkout)


@pytest.mark.parametrize(
    ("recipe", "code"), [("false", 2), ("echo b > native/a.c", 0), ('[ -n "$1" ]', 2)]
)
def test_a_failure_an_edit_meanwhile_or_a_selection_is_no_pass(checkout, monkeypatch, recipe, code):
    monkeypatch.setenv("ARGS", "-k one_test")
    (checkout / "recipe").write_text(recipe)
    assert PARTS["sanitizers"].run(checkout) == code
    assert PARTS["sanitizers"].has_changed(checkout)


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
