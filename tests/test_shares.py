"""Every long test is in exactly one share, and every other test is in all (support/shares.py)."""

import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
from support.shares import share_of

TESTS = """
import pytest

def test_plain(): ...

@pytest.mark.long
def test_marked(): ...

@pytest.mark.long
@pytest.mark.docker
def test_in_containers(): ...

@pytest.mark.long
def test_with_a_server(postgres_server): ...

@pytest.mark.long_variants
@pytest.mark.parametrize("variant", "abc")
def test_variants(variant): ...

@pytest.mark.parametrize("seed", range(5))
def test_seeds(seed): ...
"""
ALWAYS = {"test_plain", "test_variants[a]", "test_seeds[0]", "test_seeds[1]"}
LONG = {"test_marked", "test_in_containers", "test_with_a_server", "test_variants[b]"}
LONG |= {"test_variants[c]", "test_seeds[2]", "test_seeds[3]", "test_seeds[4]"}


def test_the_shares_together_are_all_long_tests(tmp_path, request):
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "conftest.py").write_text(Path(__file__).with_name("conftest.py").read_text())
    options = "-c", request.config.inipath, "--rootdir", tmp_path, "--confcutdir", tmp_path
    options += "-o", f"pythonpath={Path(__file__).parent}", "--collect-only", "-q", tmp_path

    def collect(number, *more):
        command = [sys.executable, "-m", "pytest", *options, "--long-share", f"{number}/3", *more]
        lines = subprocess.check_output(command, text=True).splitlines()
        assert f"long tests: SHARE={number}/3" in lines
        return [line.partition("::")[2] for line in lines if "::" in line]

    shares = [collect(number) for number in (1, 2, 3)]
    assert sum(map(Counter, shares), Counter()) == dict.fromkeys(ALWAYS, 3) | dict.fromkeys(LONG, 1)
    assert sorted(len(each) - len(ALWAYS) for each in shares) == [2, 3, 3]
    # Each make target selects by markers, which must not move a test to another share.
    selected = collect(1, "-m", "long and not docker and not services")
    assert set(selected) == set(shares[0]) - ALWAYS - {"test_in_containers", "test_with_a_server"}


def test_the_files_of_the_commit_choose_the_share(tmp_path):
    def commit(content, message):
        (tmp_path / "file").write_text(content)
        for words in (["init"], ["add", "file"], ["commit", "--allow-empty", "-m", message]):
            git = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.com", *words]
            subprocess.run(git, cwd=tmp_path, check=True, capture_output=True)
        return share_of("commit/3", tmp_path).number

    assert share_of("commit/3", tmp_path) == (1, 3)
    assert {commit(str(content), "other files") for content in range(12)} == {1, 2, 3}
    assert len({commit("the same", f"message {number}") for number in range(6)}) == 1


@pytest.mark.parametrize("text", ["0/3", "4/3", "1/0", "commit/0", "3", "first/3"])
def test_a_wrong_share_is_refused(text, tmp_path):
    with pytest.raises(pytest.UsageError, match="write 1/20 to 20/20"):
        share_of(text, tmp_path)
