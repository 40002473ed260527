"""Events become notifications; queues, pauses, failures and limits. The clock is the test's."""

import contextlib
import json
import sqlite3

import pytest
from notification_lab import TOPICS, Office, code_in, executed

from replicated_exchange.cluster.codec import Refusal as Why
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.backups.undone import undone_facts
from replicated_exchange.oms.events import EventKind as Kind
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Refusal
from replicated_exchange.posttrade.notifications.database import Database
from replicated_exchange.posttrade.notifications.outbox import Outcome, Result
from replicated_exchange.posttrade.notifications.watcher import NewEvents, Watcher

SENT, RETRY = Outcome(Result.SENT), Outcome(Result.RETRY, "status 500")
CALLED = (Kind.ACCOUNT_CALLED, "", "ACC1", 1, -5_0000, 500_0000, 505_0000, 10**18, 0)
HOUR_MS = 3_600_000


@pytest.fixture
def new_office(tmp_path):
    with contextlib.ExitStack() as stack:

        def make(**settings):
            office = Office(tmp_path, mail_server=Address("127.0.0.1", 25), **settings)
            stack.callback(office.database.close)
            return office

        yield make


def drain(office, destination):
    deliveries = iter(lambda: office.attempt(destination, SENT), None)
    return [json.loads(body) for each in deliveries for body in each.bodies]


def types(payloads):
    return [each["type"] for each in payloads]


def split(new, old):
    return (Kind.CORPORATE_ACTION_APPLIED, "", "AAPL", 1, "", new, old, 0, 0, 0, 0, 0)


def alerts(office):
    return [(each["price"], each["status"]) for each in office.ask("overview")["alerts"][::-1]]


def test_a_destination_gets_its_topics_of_its_account_from_now_on(new_office):
    office = new_office()
    office.happen(executed())
    fills, calls = office.webhook(topics=["FILLS"]), office.webhook("https://a.test/2", TOPICS[1:])
    of_bob = office.webhook(user="bob")
    busted = (Kind.EXECUTION_BUSTED, *executed()[1:19], 2, 0, (), 1200)
    copy = (CALLED[0], "S1", *CALLED[2:])
    office.happen(executed(), executed("ACC3"), busted, CALLED, copy, (Kind.CALL_ENDED, "", "ACC1"))
    fill, bust = drain(office, fills)
    assert fill == {
        "id": f"{fills}_2",
        "type": "fill.executed",
        "timestamp": "2027-01-15T08:00:00.123456789Z",
        "sequence": 2,
        "message": "ACC1 bought 40 AAPL at 100.00 (order 7, trade 3).",
        "data": {"account": "ACC1", "tradeId": "3", "orderId": "7", "clientOrderId": "order-1"}
        | {"symbol": "AAPL", "side": "BUY", "quantity": 40, "price": "100.00", "fee": "0.12"}
        | {"filledQty": 40, "leavesQty": 60, "liquidity": "REMOVED"},
    }
    assert (bust["type"], bust["data"]["fillSequence"]) == ("fill.busted", 2)
    call, end = drain(office, calls)
    assert (call["data"]["equity"], call["data"]["amount"]) == ("-5.00", "505.00")
    assert (end["type"], drain(office, of_bob)) == ("margin_call.ended", [])


def test_an_alert_fires_once_at_the_first_trade_that_reaches_it(new_office):
    office = new_office()
    hook = office.webhook(topics=["PRICE_ALERTS"])
    above = office.ask("add_alert", "AAPL", "ABOVE", 101_0000)
    assert office.ask("add_alert", "AAPL", "ABOVE", 101_0000) == above
    office.ask("add_alert", "AAPL", "BELOW", 99_0000)
    office.happen(executed("X", 100_9999), executed("X", 99_0001), executed("X", 1, "MSFT"))
    assert drain(office, hook) == []
    office.happen(*(executed("X", price) for price in (101_0000, 101_0000, 90_0000, 102_0000)))
    fired = [(each["sequence"], each["data"]["tradePrice"]) for each in drain(office, hook)]
    assert fired == [(4, "101.00"), (6, "90.00")]


def test_a_split_adjusts_alerts_away_from_the_market_and_a_dividend_does_not(new_office):
    office = new_office()
    office.ask("add_alert", "AAPL", "ABOVE", 101_0000)
    office.ask("add_alert", "AAPL", "BELOW", 98_0000)
    dividend = (*split(0, 0)[:3], 2, *split(0, 0)[4:])
    office.happen(executed(), split(3, 1), dividend, executed(price=33_3300))
    assert alerts(office) == [("33.6667", "ACTIVE"), ("32.6666", "ACTIVE")]
    office.happen(split(1, 10), executed(price=336_6700))
    assert alerts(office) == [("336.667", "TRIGGERED"), ("326.666", "ACTIVE")]


def test_a_restore_undoes_lost_events_and_holds_all_until_users_are_checked(new_office):
    office = new_office()
    hook = office.webhook()
    office.ask("add_alert", "AAPL", "ABOVE", 101_0000)
    office.happen(executed(), split(3, 1), split(2, 1), executed(price=17_0000))
    office.seq = 999
    office.happen((Kind.EXCHANGE_RESTORED, "", True, 1, 7, 3))
    assert (alerts(office), drain(office, hook)) == ([("101.00", "ACTIVE")], [])
    with office.database.transaction() as db:
        db.execute("UPDATE state SET doubts = 0")
    sent = [(each["type"], each["sequence"]) for each in drain(office, hook)]
    assert sent == [("exchange.restored", 1000), ("fill.executed", 1)]


def test_pauses_grow_the_id_stays_and_a_failure_can_be_sent_again(new_office):
    office = new_office(give_up_after_s=9_000)
    hook, start, times, ids = office.webhook(), office.now, [], set()
    office.happen(executed())
    while delivery := office.attempt(hook, RETRY):
        times.append((office.now - start) // 1_000)
        ids.add((delivery.id, delivery.bodies))
        with office.database.transaction() as db:
            due_ms = db.execute("SELECT due_ms FROM destinations").fetchone()[0] or office.now
        office.now = due_ms - 1
        assert office.take(hook) is None
        office.now = due_ms
    assert times == [0, 5, 25, 105, 425, 1_705, 5_305, 8_905, 12_505]
    (failure,) = office.ask("failures", 10)["failures"]
    assert (failure["attempts"], failure["error"]) == (9, "status 500")
    assert office.ask("failures", 10, user="bob")["failures"] == []
    assert office.ask("resend", hook, failure["notificationId"]) == {"queued": 1, "failed": 0}
    office.now += HOUR_MS
    again = office.attempt(hook, SENT)
    assert ids == {(again.id, again.bodies)}


def test_a_notification_that_is_always_refused_holds_up_no_other(new_office):
    office = new_office()
    hook = office.webhook()
    office.happen(executed(), executed())
    office.attempt(hook, RETRY._replace(pause_ms=30_000))
    office.now += 29_999
    assert office.take(hook) is None
    office.now += 1
    assert [each["sequence"] for each in drain(office, hook)] == [2, 1]


def test_a_burst_is_bounded_and_summarized_and_a_call_overtakes_it(new_office):
    office = new_office(max_waiting=10)
    hook, of_bob = office.webhook(), office.webhook(user="bob")
    office.happen(*[executed()] * 1_000, CALLED, executed("ACC2"))
    assert office.ask("show_destination", hook)["waiting"] == 11
    sent = drain(office, hook)
    assert types(sent) == ["margin_call.started", *["fill.executed"] * 10, "queue.overflowed"]
    assert sent[-1]["data"] == {"count": 990, "firstSequence": 11, "lastSequence": 1_000}
    assert len(drain(office, of_bob)) == 1


def test_a_mailbox_gets_one_mail_about_fills_in_an_interval(new_office):
    office = new_office()
    box = office.mailbox()
    office.happen(*[executed()] * 3)
    first = office.attempt(box, RETRY)
    office.now += 5_000
    office.happen(*[executed()] * 600)
    again = office.attempt(box, SENT)
    assert (again.id, again.bodies) == (first.id, first.bodies)
    office.happen(CALLED)
    assert types(drain(office, box)) == ["margin_call.started"]
    office.now += 59_999
    assert office.take(box) is None
    for count in (500, 100):
        office.now += 1
        assert len(office.attempt(box, SENT).bodies) == count
        office.now += 59_999


def test_nothing_is_given_up_because_of_the_operators_mail_server(new_office):
    office = new_office(give_up_after_s=1)
    box = office.mailbox()
    office.happen(executed())
    for _ in range(3):
        assert office.attempt(box, Outcome(Result.SERVER_AWAY, "away"))
        office.now += 100 * HOUR_MS
    assert types(drain(office, box)) == ["fill.executed"]


def test_a_receiver_that_is_gone_is_paused_and_its_failures_are_paged(new_office):
    office = new_office()
    hook = office.webhook()
    office.happen(*[executed()] * 3)
    office.attempt(hook, Outcome(Result.GONE, "status 410"))
    office.happen(executed())
    page = office.ask("failures", 2)
    rest = office.ask("failures", 2, int(page["nextCursor"]))
    listed = [each["payload"]["sequence"] for each in page["failures"] + rest["failures"]]
    assert (listed, rest["nextCursor"]) == ([3, 2, 1], None)
    with pytest.raises(Refusal, match="paused"):
        office.ask("resend", hook)
    office.ask("change_destination", hook, None, "ACTIVE")
    office.ask("resend", hook)
    office.now += 5_000
    *again, summary = drain(office, hook)
    assert summary["data"] == {"count": 1, "firstSequence": 4, "lastSequence": 4}
    assert [each["sequence"] for each in again] == [1, 2, 3]


def test_a_pause_ends_with_a_summary_of_all_topics_and_keeps_a_restore(new_office):
    office = new_office()
    hook = office.webhook()
    office.ask("add_alert", "AAPL", "ABOVE", 101_0000)
    office.ask("change_destination", hook, None, "PAUSED")
    office.happen(executed(), CALLED, executed("X", 101_0000), executed("X"))
    office.happen((Kind.EXCHANGE_RESTORED, "", True, 4, 7, 3))
    with office.database.transaction() as db:
        db.execute("UPDATE state SET doubts = 0")
    assert drain(office, hook) == []
    office.ask("change_destination", hook, None, "ACTIVE")
    (summary,) = drain(office, hook)
    assert summary["data"] == {"count": 3, "firstSequence": 1, "lastSequence": 3}
    office.ask("resend", hook)
    assert types(drain(office, hook)) == ["exchange.restored"]


def test_an_address_needs_its_code_which_no_answer_shows(new_office):
    office = new_office()
    box = office.ask("add_destination", "MAIL", "ann@example.test", TOPICS)["destinationId"]
    code = code_in(office.attempt(box, Outcome(Result.REFUSED, "code 550")).bodies[0])
    office.happen(executed())
    assert code not in json.dumps([office.ask("overview"), office.ask("failures", 9)])
    for action in (("send_test", box), ("change_destination", box, None, "ACTIVE")):
        with pytest.raises(Refusal, match="not confirmed"):
            office.ask(*action)
    assert all(isinstance(office.ask("confirm", box, wrong), Refusal) for wrong in "abcdé")
    with pytest.raises(Refusal, match="too often"):
        office.ask("confirm", box, code)
    office.ask("send_code", box)
    code = code_in(office.attempt(box, SENT).bodies[0])
    office.now += HOUR_MS // 2
    with pytest.raises(Refusal, match="expired"):
        office.ask("confirm", box, code)
    office.now -= 1
    assert office.ask("confirm", box, code)["status"] == "ACTIVE"
    assert drain(office, box) == []


def test_limits_hold_also_when_destinations_are_deleted_in_between(new_office):
    office = new_office(max_destinations=1, max_alerts=1)
    for user in ["ann"] * 3 + ["bob"] * 2:
        added = office.ask("add_destination", "MAIL", "x@example.test", TOPICS, user=user)
        office.ask("delete_destination", added["destinationId"], user=user)
    hook = office.webhook()
    office.ask("add_alert", "AAPL", "ABOVE", 5)
    for _ in range(20):
        office.ask("send_test", hook)
    for user, *request, sentence in (
        ("bob", "add_destination", "MAIL", "X@example.test", TOPICS, "5 codes for one address"),
        ("ann", "add_destination", "WEBHOOK", "https://a.test/2", TOPICS, "1 destinations"),
        ("ann", "add_alert", "AAPL", "ABOVE", 6, "1 active price alerts"),
        ("ann", "send_test", hook, "20 tests"),
        ("bob", "delete_destination", hook, "bob has no destination"),
        ("eve", "add_alert", "AAPL", "ABOVE", 6, "revoked"),
    ):
        with pytest.raises(Refusal, match=sentence):
            office.ask(*request, user=user)


def test_a_revocation_erases_every_byte_and_the_position_is_kept(new_office):
    office = new_office()
    secret = office.ask("add_destination", "WEBHOOK", "https://a.test/private", TOPICS)["secret"]
    office.mailbox()
    watcher = Watcher(office.database, office.settings, lambda: None)
    assert watcher.open() is None
    watcher.write([office.batch(executed(), (Kind.USER_REVOKED, "", "ann", "ACC1"), executed())])
    assert watcher.open() == Position(0, 1, 3)
    stored = b"".join(path.read_bytes() for path in office.path.parent.iterdir())
    assert not [each for each in (secret, "/private", "ann@example") if each.encode() in stored]
    assert office.path.parent.stat().st_mode & 0o077 == 0


def test_a_newer_or_damaged_file_is_refused_with_its_remedy(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "newer")) as db:
        db.execute("PRAGMA user_version = 99")
    (tmp_path / "notifications").mkdir()
    (tmp_path / (damaged := "notifications/notifications.db")).write_bytes(b"x" * 4_096)
    for name, remedy in (("newer", "start the release"), (damaged, "--process notifications")):
        with pytest.raises(Unavailable, match=remedy), Database(tmp_path / name).transaction():
            pass


class RestoredLog:
    """Events 6 to 999 are lost, and those before 3 are deleted."""

    async def gaps(self):
        return Gaps([(5, 1_000)])

    async def pieces(self, after):
        (await self.gaps()).check_event(after.number)
        if after.number < 2:
            raise ClientRefused("event 2 is deleted", Why.NOT_KEPT)
        yield [ReadBatch(after.number, 0, [], Position(0, 2, 1_000), 0)]


async def test_the_source_passes_a_restore_but_never_skips_deleted_events():
    source = NewEvents(RestoredLog(), RestoredLog())
    async with contextlib.aclosing(source.pieces(Position(0, 1, 9))) as pieces:
        assert (await anext(pieces))[0].log_index == 5
    with pytest.raises(ClientRefused, match="exchange users notifications skip"):
        await anext(source.pieces(Position(0, 1, 1)))


def test_only_a_restore_of_the_file_warns_of_deleted_destinations():
    for folders, warns in ((["node-1", "notifications"], True), (["node-1"], False)):
        warning = undone_facts("the backup", "Restore a backup", folders)["warning"]
        assert ("deleted or paused webhooks" in warning) is warns
