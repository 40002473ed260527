"""What all tests share: the check of stories (stories.py) and the hypothesis profile."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import pytest
from hypothesis import settings
from stories import Story, rewrite_story

if TYPE_CHECKING:
    from client_certificates import ClientCertificates

PROCESSES = "processes"
STARTERS_OF_PROCESSES = {"local_cluster", "subprocess", "multiprocessing"}

# No deadline: the time of one example says more about the machine's other work than about ours.
settings.register_profile("exchange", deadline=None, max_examples=50)
settings.load_profile("exchange")

CheckStory = Callable[[Story, Callable[[list[str]], list[str]]], None]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="replace the expected output of stories by that of the program",
    )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Who runs with whom when there are several workers (make test). Each file stays together, and
    whatever starts whole exchanges takes turns: beside each other they would test the machine."""
    for item in items:
        group = PROCESSES if starts_processes(item) else str(item.path)
        item.add_marker(pytest.mark.xdist_group(group))


def starts_processes(item: pytest.Item) -> bool:
    """All in tests/exchange, and what has the means for it in tests/cluster."""
    folder = item.path.parent.name
    module = getattr(item, "module", None)
    if folder != "cluster" or module is None:
        return folder in ("cluster", "exchange")
    at_hand = vars(module).values()
    origins = {getattr(each, "__module__", None) for each in at_hand}  # of classes and functions
    modules = {getattr(each, "__name__", None) for each in at_hand}
    return not STARTERS_OF_PROCESSES.isdisjoint(origins | modules)


@pytest.fixture(scope="session")
def lab(tmp_path_factory: pytest.TempPathFactory) -> ClientCertificates:
    """Certificates of a port and of its clients."""
    from client_certificates import ClientCertificates  # noqa: PLC0415  it takes long to load

    return ClientCertificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def refusing_ports() -> Iterator[list[int]]:
    """Three TCP ports of 127.0.0.1 that refuse connections. They are bound without listening, so no
    other program can have them during the test."""
    with socket.socket() as first, socket.socket() as second, socket.socket() as third:
        for each in (first, second, third):
            each.bind(("127.0.0.1", 0))
        yield [each.getsockname()[1] for each in (first, second, third)]


@pytest.fixture
def check_story(request: pytest.FixtureRequest) -> CheckStory:
    """`check_story(story, run)`: `run` maps the commands to the output, which must be that of the
    story; with --rewrite it becomes that of the story."""
    rewrite = bool(request.config.getoption("--rewrite"))

    def check(story: Story, run: Callable[[list[str]], list[str]]) -> None:
        try:
            output = run(story.given)
        except Exception as error:
            error.add_note(f"{story.place}: {story.name}")
            raise
        if rewrite:
            if output != story.expected:
                rewrite_story(story, output)
            return
        assert output == story.expected, f"{story.place}: {story.name} (see pytest --rewrite)"

    return check
