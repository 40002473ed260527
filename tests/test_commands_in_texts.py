"""Each command that a page, a message or an example shows exists, with today's names."""

import re

import pytest
from support.layout import PACKAGES
from support.markdown import ROOT
from support.typed_commands import commands, problems_in, texts_in_python

pytestmark = pytest.mark.slow

FOLDERS = (*PACKAGES, "docs", "deploy", "examples", "bench")
TEXTS = {".md", ".js", ".html", ".toml", ".yml", ".yaml", ".tpl", ".txt", ".tf", ".json"}
FOR_EARLIER_RELEASES = {
    "deploy/helm/exchange/templates/statefulsets.yaml": 'exchange transfer --from "$POD_NUMBER"',
}
"""These may start the program of an earlier release, which knows only the old names."""
MAY_NAME_ONE = re.compile(r'(`|: |"|\$ |^ *|type |run )exchange[ "\n]|program\(\)', re.MULTILINE)


def files(suffixes):
    found = [*ROOT.glob("*.*"), *ROOT.glob("tests/**/*.md")]
    found += [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.*")]
    return sorted(each for each in found if each.suffix in suffixes and each.name != "CHANGELOG.md")


def test_the_pages_and_other_texts():
    found = []
    for path in files(TEXTS):
        name = str(path.relative_to(ROOT))
        text = path.read_text().replace(FOR_EARLIER_RELEASES.get(name, "\0"), "")
        found += [f"{name}: {each}" for each in problems_in(text)]
    assert not found, "\n".join(found)


def test_the_messages_examples_and_docstrings():
    found = [
        f"{path.relative_to(ROOT)}: {problem}"
        for path in files({".py"})
        if MAY_NAME_ONE.search(source := path.read_text())
        for text in texts_in_python(source)
        if "exchange" in text
        for problem in problems_in(text)
    ]
    assert not found, "\n".join(found)


def test_the_example_of_each_command_shows_that_command():
    wrong = [name for name, each in commands().items() if f"exchange {name}" not in each.epilog]
    assert wrong == []


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("Type `exchange\n    nodes list` now.", "an old name"),
        ("$ docker compose exec -T west exchange promote --yes", "an old name"),
        ("start it with: exchange up --dir day1", "no option --dir"),
        ("$ exchange market hlat AAPL", "no command 'hlat'"),
        ("```sh\nexchange status \\\n  --jsn\n```", "no option --jsn"),
        ("`exchange risk kill-switch --status off`", "no value of --status"),
        ("`exchange cluster kill-leader leader`", "too many arguments"),
    ],
)
def test_a_wrong_command_is_found(text, problem):
    (found,) = problems_in(text)
    assert problem in found
