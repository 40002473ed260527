"""No command of a page does harm when a variable is empty, as it is in a new terminal."""

import re

import pytest
from support.markdown import PAGES, ROOT

HARMLESS = (
    r"\$\{\w+:\?\}|\$\{\w+:-[^}]",  # it stops the command, or has a default
    r'"\$@"|"\$\{@:2\}"|\$PWD\b',  # the shell sets them
    r'^(\$)? *\w+=("[^"]*"|\$\(.*\))$',  # an assignment runs nothing with its value
    r"for (\w+) in [\w ]+; do ([^$;]|\$\1\b)*; done",
    r'\bexchange [^$|;]*"\$(\w+|\([^"]*\))"',  # it refuses an empty argument
    r'-H "APCA-[\w-]+: \$\w+"|/v1/\$1"|-d "\$order"',  # the web gateway refuses the request
    r"kill -\w+ \$\(cat \S+\.pid\)",  # kill needs a pid
    r'"\$\(echo dist/\*\.whl\)|sed -i \'[^\']*\'',  # never empty; no variable
    r"export APCA_",
)
_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.DOTALL | re.MULTILINE)


def risky_lines(page: str) -> list[str]:
    """An export counts, because later commands depend on it without naming it."""
    page = page.replace("\\\n", " ")
    lines = re.findall(r"(?m)^    .*|(?<=`)[a-z][^`\n]* [^`\n]*(?=`)", _BLOCK.sub("", page))
    for language, block in _BLOCK.findall(page):
        if language in ("", "sh", "bash", "shell", "console"):
            lines += block.splitlines()

    def is_risky(line: str) -> bool:
        for pattern in HARMLESS:
            line = re.sub(pattern, "", line)
        return bool(re.search(r"\$[A-Za-z_{(]|\bexport \w+=", line))

    return [*filter(is_risky, lines)]


def test_no_page_has_such_a_command():
    found = [f"{p.relative_to(ROOT)}: {x}" for p in PAGES for x in risky_lines(p.read_text())]
    assert not found, 'write "${name:?}", which stops the command if the variable is empty'


@pytest.mark.parametrize(
    "line",
    [
        "(sleep 2; docker compose kill $leader) &",
        "docker compose kill $(find-leader)",
        'rm -r "/tmp/${pod}"',
        "exchange market halt $SYMBOL",
        "for n in 1 2; do rm -r $folder/$n; done",
        "export COMPOSE_FILE=drill.yml",
    ],
)
def test_a_harmful_command_is_found_in_each_kind_of_code(line):
    for form in ("```sh\n%s\n```", "```console\n$ %s\n```", "    %s", "Run `cd x; %s`."):
        assert risky_lines(form % line)


def test_a_guarded_command_passes():
    assert not risky_lines('    leader=$(find-leader)\n    docker compose kill "${leader:?}"')
