"""The queueing of notifications for compliance officers, without an exchange."""

import json
from contextlib import closing

import pytest
from notification_lab import TIME_NS, Office, executed

from replicated_exchange.cluster.reader import Position
from replicated_exchange.oms.events import EventKind, ExchangeRestored
from replicated_exchange.posttrade.notifications import other_site
from replicated_exchange.posttrade.notifications.database import cursor_of
from replicated_exchange.posttrade.notifications.officers import SINGLY_MAX, Raised, announce
from replicated_exchange.posttrade.notifications.outbox import Outcome, Result
from replicated_exchange.posttrade.notifications.watcher import Watcher


@pytest.fixture
def office(tmp_path):
    with closing((office := Office(tmp_path)).database):
        with office.database.transaction() as db:
            db.execute("INSERT INTO users VALUES ('cleo', '', 1)")
        office.of_cleo = office.webhook(topics=[], user="cleo")
        yield office


def raise_alerts(office, *numbers, is_open=True):
    alerts = [Raised(f"layering-{each}", "layering", each, TIME_NS, is_open) for each in numbers]
    with office.of() as own:
        announce(own.db, own.outbox, alerts, "https://ops.test")


def sent(office, destination):
    deliveries = iter(lambda: office.attempt(destination, Outcome(Result.SENT)), None)
    return [json.loads(each.bodies[0])["data"] for each in deliveries]


def ids(office):
    return [each.get("alertId") for each in sent(office, office.of_cleo)]


def test_only_officers_get_an_open_alert_and_only_once(office):
    of_member = office.webhook()
    raise_alerts(office, 7)
    raise_alerts(office, 8, is_open=False)
    assert sent(office, of_member) == []
    assert sent(office, office.of_cleo) == [
        {
            "alertId": "layering-7",
            "rule": "layering",
            "url": "https://ops.test/#/compliance/layering-7",
        }
    ]
    office.happen(executed(account=""))
    raise_alerts(office, 5, 7, 8)
    assert ids(office) == ["layering-5"]


def test_a_replay_of_history_is_one_notification(office):
    raise_alerts(office, *range(1, SINGLY_MAX + 1))
    assert len(ids(office)) == SINGLY_MAX
    raise_alerts(office, *range(1, 3_001))
    (summary,) = sent(office, office.of_cleo)
    assert (summary["count"], len(summary["alertIds"])) == (3_000 - SINGLY_MAX, 100)


def test_a_paused_officer_learns_how_many_alerts_were_left_out(office):
    office.ask("change_destination", office.of_cleo, None, "PAUSED", user="cleo")
    raise_alerts(office, 3, 7)
    office.ask("change_destination", office.of_cleo, None, "ACTIVE", user="cleo")
    summary = json.loads(office.take(office.of_cleo).bodies[0])
    assert (summary["data"]["count"], "fills" in summary["message"]) == (2, False)


def test_an_alert_that_a_restore_has_lost_is_notified_when_it_is_raised_again(office):
    raise_alerts(office, 3, 7)
    office.seq = 99
    restored = dict.fromkeys(ExchangeRestored._fields, 0) | {"kind": EventKind.EXCHANGE_RESTORED}
    office.happen(tuple((restored | {"owner": "", "last_event_seq": 5}).values()))
    with office.database.transaction() as db:
        db.execute("UPDATE state SET doubts = 0")
    assert ids(office) == ["layering-3", None]
    raise_alerts(office, 3, 7)
    assert ids(office) == ["layering-7"]


def test_the_other_site_does_not_notify_again(office, tmp_path):
    raise_alerts(office, 7)
    assert ids(office) == ["layering-7"]
    with office.database.transaction() as db:
        other_site.prepare(db)
        copy = other_site.Copy(other_site.changes_of(db).stamped(1))
    with closing((there := Office(tmp_path / "there")).database):
        with there.of() as own:
            other_site.prepare(own.db)
            other_site.merge(own.db, own.outbox, copy, is_later=True)
            own.db.execute("UPDATE state SET doubts = 0")
        raise_alerts(there, 7, 9)
        assert [each["alertId"] for each in sent(there, office.of_cleo)] == ["layering-9"]


def test_a_spare_continues_in_the_log_of_each_partition(office, tmp_path):
    watcher = Watcher(office.database, office.settings, lambda: None, partition=1)
    assert watcher.open() == Position(), "the file has a destination, so nothing may be missed"
    watcher.write([office.batch()._replace(position=(reached := Position(1, 3, 10**15 + 9)))])
    with office.database.transaction() as db:
        other_site.prepare(db)
        copy = other_site.Copy(other_site.changes_of(db).stamped(1))
        assert cursor_of(db) is None
    with closing((there := Office(tmp_path / "there")).database):
        with there.of() as own:
            other_site.prepare(own.db)
            other_site.merge(own.db, own.outbox, copy, is_later=True)
        assert Watcher(there.database, there.settings, lambda: None, partition=1).open() == reached
