"""A daily reset is owed to the cluster until it is paid, and paid before an order can come."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest
from fix_script import ScriptPlayer
from support.fake_cluster import FakeClusterClient

from replicated_exchange.cluster.codec import unpack
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.oms.commands import CommandKind

SCHEDULE = ("09:30:01", "09:30:01", "reset")
LOGON = "-> 35=A|34=1|98=0|108=30"
ORDER = "55=AAPL|54=1|38=100|40=2|44=100.00|60=20240102-09:30:00"


def stored_numbering(tmp_path):
    """What a gateway would find that is started now."""
    copy = shutil.copy(tmp_path / "data" / "CLIENT1.store", tmp_path / "copy.store")
    store = SessionStore(tmp_path / copy)
    store.close()
    return store.numbering


@pytest.fixture
def player(tmp_path):
    made = ScriptPlayer(tmp_path / "data")
    made._set_schedule(*SCHEDULE)
    return made


def test_the_debt_is_paid_in_the_store_before_an_order_is_submitted(player, tmp_path, monkeypatch):
    player.play([LOGON, f"-> 35=D|34=2|11=a|{ORDER}", "advance 1"])
    assert stored_numbering(tmp_path).reset_pending
    submitted = []
    submit = FakeClusterClient.submit_packed

    def watch(self, command, count):
        submitted.append((unpack(command)[0], stored_numbering(tmp_path).reset_pending))
        return submit(self, command, count)

    monkeypatch.setattr(FakeClusterClient, "submit_packed", watch)
    logon = player.message("1", "35=A|34=1|98=0|108=30")
    player.send("1", logon + player.message("1", f"35=D|34=2|11=b|{ORDER}"))
    player._settle()
    assert submitted == [(CommandKind.OPEN_SESSION, True), (CommandKind.ENTER_ORDER, False)]


def test_a_clock_that_is_set_back_begins_no_period_again(player, tmp_path):
    player.play([LOGON, "advance 1", LOGON, f"-> 35=D|34=2|11=b|{ORDER}"])
    period_s = stored_numbering(tmp_path).period_s
    player.play(["sleep -1", "advance 0.5", "advance 1"])
    assert stored_numbering(tmp_path).period_s == period_s
    assert player.output.count("disconnected") == 1
    player.play(["-> 35=1|34=3|112=still here"])
    assert player.output[-1] == "<- 35=0|34=3|112=still here"


def test_a_schedule_that_is_switched_on_lets_the_running_numbers_be_those_of_the_period(
    tmp_path,
):
    player = ScriptPlayer(tmp_path / "data")
    player.play([LOGON, "stop"])
    assert stored_numbering(tmp_path).period_s == 0
    player._set_schedule(*SCHEDULE)
    player.play(["-> 35=A|34=2|98=0|108=30"])
    assert player.output[-1] == "<- 35=A|34=4|98=0|108=30"
    assert stored_numbering(tmp_path).period_s > 0


def log_on_with_a_password(player):
    """Its check waits for the next turn of the loop."""
    stored = hash_password("secret")
    sessions = {
        comp_id: replace(session, password_hash=stored)
        for comp_id, session in player.settings.sessions.items()
    }
    player.settings = replace(player.settings, sessions=sessions)
    player.send("1", player.message("1", "35=A|34=1|98=0|108=30|554=secret"))


def test_the_time_that_a_password_waits_for_its_check_is_not_the_clients(tmp_path):
    player = ScriptPlayer(tmp_path)
    log_on_with_a_password(player)
    player.now_ns += 20 * 10**9
    player.order_entry.on_time()
    player._settle()
    assert player.output == ["<- 35=A|34=1|98=0|108=30"]


def test_a_period_that_begins_while_a_password_is_checked_is_that_of_the_logon(player):
    log_on_with_a_password(player)
    player.now_ns += 2 * 10**9  # the trading session of the schedule begins meanwhile
    player._settle()
    player.play([f"-> 35=D|34=2|11=a|{ORDER}", "advance 1"])
    assert player.output[0] == "<- 35=A|34=1|98=0|108=30"
    assert "disconnected" not in player.output
