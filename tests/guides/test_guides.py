"""The commands of the guides print what the guides show."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.guide_reader import GUIDES, ROOT, Reader, Terminal

from replicated_exchange.harness.machines import NoMachines, machines

pytestmark = [pytest.mark.processes, pytest.mark.xdist_group("guides")]


@pytest.fixture
def network():
    """Namespaces in which the default ports are free. This thread is in one of them."""
    with contextlib.ExitStack() as stack:
        try:
            made = stack.enter_context(machines())
        except NoMachines as error:
            pytest.skip(f"{error}; docs/internals/testing.md has a way without root")
        yield made


@pytest.fixture
def reader(network, tmp_path, request):
    """A reader in a folder that has the parts of a checkout which the guides use."""
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    (tmp_path / ".venv").symlink_to(sys.prefix)
    with contextlib.closing(
        Reader(tmp_path, rewrites=request.config.getoption("--rewrite"))
    ) as one:
        yield one


def test_first_trade_and_the_guides_that_continue_it(reader):
    for name in ("start/first-trade.md", "operate/backup.md", "operate/restore.md"):
        reader.follow(GUIDES / name)


@pytest.mark.long
def test_pages_and_users(reader):
    try:
        for name in ("use/pages.md", "operate/users.md"):
            reader.follow(GUIDES / name)
    finally:
        down = ["exchange", "down", reader.folder / "pages"]
        subprocess.run(down, env=reader.environment, check=False)


@pytest.mark.long
@pytest.mark.parametrize("name", ["operate/spares.md", "operate/partitions.md"])
def test_spares_and_partitions(reader, name):
    try:
        reader.follow(GUIDES / name)
    finally:
        down = ["exchange", "down", reader.folder / "my-exchange"]
        subprocess.run(down, env=reader.environment, check=False)


@pytest.mark.long
def test_drill(reader):
    reader.follow(GUIDES / "operate/drill.md")


@pytest.mark.long
def test_fix_engine(reader):
    for name in ("use/fix-engine.md", "use/fault-injection.md"):
        reader.follow(GUIDES / name)


@pytest.mark.long
@pytest.mark.parametrize(
    "name", ["use/python-tests.md", "use/bot.md", "use/backtest.md", "use/strategies.md"]
)
def test_guides_for_python(reader, name):
    reader.follow(GUIDES / name)


@pytest.mark.long
def test_interfaces(reader):
    for name in (
        "connect/rest.md",
        "connect/websocket.md",
        "connect/alpaca.md",
        "connect/notifications.md",
        "connect/fix.md",
        "connect/drop-copy.md",
        "connect/ouch.md",
        "connect/market-data.md",
        "connect/itch.md",
        "connect/historical-data.md",
        "connect/events.md",
    ):
        reader.follow(GUIDES / name)


@pytest.mark.long
def test_competition(reader):
    reader.follow(GUIDES / "use/competition.md")


@pytest.mark.long
def test_signup(reader):
    reader.follow(GUIDES / "use/signup.md")


@pytest.mark.long
def test_own_market(reader):
    reader.follow(GUIDES / "operate/own-market.md")


@pytest.mark.long
def test_upgrade_and_resize(reader):
    for name in ("operate/upgrade.md", "operate/resize.md"):
        reader.follow(GUIDES / name)


@pytest.mark.long
def test_the_rules_in_one_exchange(reader):
    for name in (
        "rules/orders.md",
        "rules/midpoint-book.md",
        "rules/trading-day.md",
        "rules/price-bands.md",
        "rules/accounts.md",
        "rules/risk-limits.md",
        "rules/fees.md",
        "rules/margin.md",
        "rules/corporate-actions.md",
        "rules/indices.md",
    ):
        reader.follow(GUIDES / name)


@pytest.mark.long
def test_settlement_and_the_guides_that_continue_it(reader):
    for name in (
        "rules/clearing.md",
        "operate/monitor.md",
        "operate/objectives.md",
        "operate/tracing.md",
        "records/reports.md",
        "records/statements.md",
        "records/reconciliation.md",
        "records/store.md",
        "records/archive.md",
        "records/proofs.md",
        "records/surveillance.md",
        "records/kyc.md",
        "records/exports.md",
        "records/audit.md",
        "records/four-eyes.md",
    ):
        reader.follow(GUIDES / name)


SCP = """#!/bin/sh
# Takes the place of scp: the home folder of each machine is beside this file's folder.
exec cp -p $(echo "$@" | sed "s|\\([0-9.]*\\):|$(dirname "$0")/../\\1/|")
"""


@pytest.mark.long
def test_three_machines(network, reader, monkeypatch):
    """Each terminal is named after a machine, and has that machine's network and own folder."""
    scp = reader.folder / "bin" / "scp"
    scp.parent.mkdir()
    scp.write_text(SCP)
    scp.chmod(0o755)
    reader.environment["PATH"] = f"{scp.parent}:{reader.environment['PATH']}"
    homes = {machine: Path(reader.folder, network.host(machine)) for machine in network.nodes}
    for home in homes.values():
        home.mkdir()

    def open_terminal(name):
        return Terminal(homes[int(name)], reader.environment, network.line(int(name), []))

    monkeypatch.setattr(reader, "open_terminal", open_terminal)
    reader.follow(GUIDES / "operate/deploy.md")


@pytest.mark.long
@pytest.mark.services  # it needs the package index
def test_installation(tmp_path, request):
    """pipx and uv install the last commit, into folders of this test."""
    checkout, commands = tmp_path / "exchange", tmp_path / "bin"
    subprocess.run(["git", "clone", "--quiet", ROOT, checkout], check=True)
    commands.mkdir()
    for tool in ("pipx", "uv"):
        (commands / tool).symlink_to(Path(sys.executable).with_name(tool))
    if compiler := shutil.which("gcc"):  # the system's own may be too old
        (commands / "gcc").symlink_to(compiler)
    reader = Reader(checkout, rewrites=request.config.getoption("--rewrite"), timeout_s=600)
    reader.environment |= {
        "PATH": f"{commands}:{os.defpath}",
        "PIPX_HOME": str(tmp_path / "pipx"),
        "PIPX_MAN_DIR": str(tmp_path / "man"),
        "PIPX_BIN_DIR": str(commands),
        "UV_PYTHON": sys.executable,
        "UV_TOOL_DIR": str(tmp_path / "uv"),
        "UV_TOOL_BIN_DIR": str(commands),
    }
    with contextlib.closing(reader):
        reader.follow(GUIDES / "start/install.md")
