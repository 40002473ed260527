"""A gateway does not take a command for answered while it waits in the state machine."""

from fix_script import ScriptPlayer
from ouch_script import OuchScriptPlayer

from matching.types import DAY, LIMIT, SELL
from oms.commands import CommandKind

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


def test_a_fix_logon_at_a_restarted_gateway_waits_for_the_session(tmp_path):
    player = fix_sweep(tmp_path)
    player.play(["kill", "-> 35=A|34=3|98=0|108=30"])
    assert len(received(player, "35=A")) == 1
    finish(player)
    assert len(received(player, "35=A")) == 2
    assert not received(player, "35=5")


def test_a_fix_logon_that_waits_too_long_is_logged_with_that_reason(tmp_path, caplog):
    player = fix_sweep(tmp_path)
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


def test_an_ouch_login_waits_for_the_session(tmp_path):
    player = ouch_sweep(tmp_path)
    player.play(["drop", "-> login from=1"])
    assert len(received(player, "accepted")) == 1
    finish(player)
    assert len(received(player, "accepted")) == 2
    assert not received(player, "rejected")


def test_the_ouch_gateway_reads_only_so_much_from_a_session_that_waits(tmp_path):
    player = ouch_sweep(tmp_path)
    orders = (OUCH_BUY.format(number=number, quantity=1) for number in range(2, 1_502))
    player.play([f"-> {' ; '.join(orders)}"])
    assert player.cluster.machine.state.waiting.count == 1 + 1_000
    finish(player)
    assert len(received(player, "OrderAccepted")) == 1_501
