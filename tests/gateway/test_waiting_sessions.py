"""A gateway does not take a command for answered while it waits in the state machine."""

import pytest
from fix_script import ScriptPlayer
from ouch_script import OuchScriptPlayer

from replicated_exchange.gateway import read_ahead
from replicated_exchange.matching.types import DAY, LIMIT, SELL
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.version import RULES

ORDERS = 600
FIX_BUY = "35=D|11={name}|55=AAPL|54=1|38={quantity}|40=2|44=100|60=20240102-09:30:00"
OUCH_BUY = "EnterOrder user_ref_num={number} side=B quantity={quantity} symbol=AAPL price=100.00"


def offer(cluster, session):
    for number in range(ORDERS):
        head = CommandKind.ENTER_ORDER, session, 0, "", f"S{number}"
        cluster.apply((*head, "AAPL", SELL, LIMIT, DAY, 1, 100_0000))


def finish(player):
    """Let the cluster complete its work, a tick for each piece."""
    while (more := player.cluster.machine.continuation()) is not None:
        player.cluster.apply(more)
        player.cluster.run()
        player.play(["advance 0.1"])


def received(player, text):
    return [line for line in player.output if line.startswith("<-") and text in line]


def fix_sweep(tmp_path):
    player = ScriptPlayer(tmp_path)
    player.cluster.continues_work = False
    offer(player.cluster, "CLIENT2")
    buy = FIX_BUY.format(name="ALL", quantity=ORDERS)
    player.play(["-> 35=A|34=1|98=0|108=30", f"-> {buy}|34=2"])
    assert 0 < len(received(player, "150=F")) < ORDERS
    return player


def test_a_fix_logout_is_answered_after_the_last_fill(tmp_path):
    player = fix_sweep(tmp_path)
    player.play(["-> 35=5|34=3"])
    assert not received(player, "35=5")
    finish(player)
    assert len(received(player, "150=F")) == ORDERS
    assert "35=5" in received(player, "")[-1]


def test_under_rules_6_a_fix_logon_waits_for_the_session(tmp_path):
    player = fix_sweep(tmp_path)
    player.cluster.machine.state.rules = RULES[6]
    player.play(["kill", "-> 35=A|34=3|98=0|108=30"])
    assert len(received(player, "35=A")) == 1
    finish(player)
    assert len(received(player, "35=A")) == 2
    assert not received(player, "35=5")


def test_a_fix_logon_that_waits_too_long_is_logged_with_that_reason(tmp_path, caplog):
    player = fix_sweep(tmp_path)
    player.cluster.machine.state.rules = RULES[6]
    with caplog.at_level("INFO"):
        player.play(["kill", "-> 35=A|34=3|98=0|108=30", "advance 11"])
    assert "earlier requests of the session are still queued" in caplog.text


def ouch_sweep(tmp_path):
    player = OuchScriptPlayer(tmp_path)
    player.cluster.continues_work = False
    player.play(["-> login"])
    offer(player.cluster, "OUCH2")
    player.play([f"-> {OUCH_BUY.format(number=1, quantity=ORDERS)}"])
    assert 0 < len(received(player, "OrderExecuted")) < ORDERS
    return player


@pytest.mark.parametrize("end", ["drop", "kill"])
@pytest.mark.parametrize(("rules", "logins"), [(6, 1), (7, 2)])
def test_an_ouch_login_waits_for_the_session_only_under_rules_6(tmp_path, end, rules, logins):
    player = ouch_sweep(tmp_path)
    player.cluster.machine.state.rules = RULES[rules]
    player.play([end, "-> login from=1"])
    assert len(received(player, "accepted")) == logins
    finish(player)
    assert len(received(player, "accepted")) == 2
    assert not received(player, "rejected")


def test_the_ouch_gateway_reads_only_so_much_from_a_session_that_waits(tmp_path, monkeypatch):
    monkeypatch.setattr(read_ahead, "SESSION_MAX", 300)
    player = ouch_sweep(tmp_path)
    orders = (OUCH_BUY.format(number=number, quantity=1) for number in range(2, 1_502))
    player.play([f"-> {' ; '.join(orders)}"])
    assert player.cluster.machine.state.waiting.count == 1 + 1_000 + 300
    finish(player)
    assert len(received(player, "OrderAccepted")) == 1_501


def test_an_ouch_cancel_passes_thousands_of_waiting_orders(tmp_path):
    player = OuchScriptPlayer(tmp_path)
    player.cluster.continues_work = False
    player.play(["-> login", f"-> {OUCH_BUY.format(number=1, quantity=1).replace('AAPL', 'MSFT')}"])
    offer(player.cluster, "OUCH2")
    player.play([f"-> {OUCH_BUY.format(number=2, quantity=ORDERS)}"])
    orders = (OUCH_BUY.format(number=number, quantity=1) for number in range(3, 3_003))
    player.play([f"-> {' ; '.join(orders)} ; CancelOrder user_ref_num=1 quantity=0"])
    assert len(received(player, "OrderCanceled")) == 1
    assert len(received(player, "OrderAccepted")) == 2


def fix_burst(tmp_path, requests, *settings):
    """CLIENT1 has an order in MSFT, and sends requests behind a sweep of AAPL."""
    player = ScriptPlayer(tmp_path)
    player.cluster.continues_work = False
    offer(player.cluster, "CLIENT2")
    other = FIX_BUY.format(name="OTHER", quantity=1).replace("AAPL", "MSFT")
    sweep = FIX_BUY.format(name="ALL", quantity=ORDERS)
    player.play([*settings, "-> 35=A|34=1|98=0|108=30", f"-> {other}|34=2", f"-> {sweep}|34=3"])
    texts = (f"{text}|34={seq}" for seq, text in enumerate(requests, 4))
    player.send("1", b"".join(player.message("1", text) for text in texts))
    player.play(["advance 0.1"])
    return player


def buys(count):
    return [FIX_BUY.format(name=number, quantity=1) for number in range(count)]


@pytest.mark.slow
def test_a_fix_cancel_and_a_test_request_pass_thousands_of_waiting_orders(tmp_path):
    cancel = "35=F|11=c|41=OTHER|55=MSFT|54=1|60=20240102-09:30:00"
    player = fix_burst(tmp_path, [*buys(3_000), cancel, "35=1|112=alive"])
    assert [len(received(player, each)) for each in ("150=0", "150=4", "112=alive")] == [2, 1, 1]
    finish(player)
    assert len(received(player, "150=0")) == 3_002


@pytest.mark.slow
@pytest.mark.parametrize("bound", ["SESSION_MAX", "GATEWAY_MAX"])
def test_beyond_the_bound_a_fix_burst_is_slowed_and_not_rejected(tmp_path, monkeypatch, bound):
    monkeypatch.setattr(read_ahead, bound, 200)
    player = fix_burst(tmp_path, buys(900))
    assert player.cluster.machine.state.waiting.count == 500 + 200
    finish(player)
    assert len(received(player, "150=0")) == 902
    assert player.order_entry.read_ahead.extend("the next session") == 200


def test_only_the_usual_number_of_requests_is_on_its_way_to_the_log(tmp_path):
    player = fix_burst(tmp_path, [])
    player.play(["hold", *(f"-> {text}|34={seq}" for seq, text in enumerate(buys(501), 4))])
    assert player._client.pending == 500


@pytest.mark.slow
def test_a_killed_gateway_requests_none_of_the_waiting_orders_again(tmp_path):
    player = fix_burst(tmp_path, buys(900))
    player.play(["kill", "-> 35=A|34=904|98=0|108=30"])
    finish(player)
    assert [len(received(player, each)) for each in ("35=A", "35=2")] == [2, 0]


@pytest.mark.slow
@pytest.mark.parametrize("end", ["drop", "kill"])
@pytest.mark.parametrize(("seq", "reset"), [(904, ""), (1, "|141=Y")])
def test_a_fix_client_logs_on_and_cancels_behind_its_burst(tmp_path, end, seq, reset):
    player = fix_burst(tmp_path, buys(900))
    cancel = f"35=F|34={seq + 1}|11=c|41=OTHER|55=MSFT|54=1|60=20240102-09:30:00"
    player.play([end, f"-> 35=A|34={seq}|98=0|108=30{reset}", f"-> {cancel}"])
    assert [len(received(player, each)) for each in ("35=A", "150=4")] == [2, 1]
    player.play(["kill", f"-> 35=A|34={seq + 2}|98=0|108=30"])
    finish(player)
    player.play(["kill", f"-> 35=A|34={seq + 3}|98=0|108=30"])
    counts = [len(received(player, each)) for each in ("35=A", "150=0", "150=8", "35=2", "35=5")]
    assert counts == [4, 902, 0, 0, 0]


@pytest.mark.slow
def test_a_reset_gives_a_session_no_further_room(tmp_path, monkeypatch):
    monkeypatch.setattr(read_ahead, "SESSION_MAX", 200)
    player = fix_burst(tmp_path, buys(690))
    orders = (f"-> {text}|34={seq}" for seq, text in enumerate(buys(720)[690:], 2))
    player.play(["drop", "-> 35=A|34=1|98=0|108=30|141=Y", *orders])
    assert player.cluster.machine.state.waiting.count == 500 + 200 + 1  # with the CloseSession
    finish(player)
    assert len(received(player, "150=0")) == 722


def test_reading_ahead_waits_for_the_rate_limit(tmp_path):
    player = fix_burst(tmp_path, buys(900), "set max_messages_per_s 600")
    player.play(["advance 1"])
    assert player.cluster.machine.state.waiting.count == 1 + 900
    assert not received(player, "35=j")


@pytest.mark.slow
def test_reading_ahead_waits_for_the_limit_on_open_queries(tmp_path):
    queries = [f"35=x|320={number}|559=4" for number in range(20)]
    player = fix_burst(tmp_path, [*queries[:10], *buys(500), *queries[10:]])
    finish(player)
    assert len(received(player, "35=y")) == 20
