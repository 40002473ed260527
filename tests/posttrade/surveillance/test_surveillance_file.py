"""The file of alerts: restarts, restores, closings, questions, and the bounds on the memory."""

import hashlib
import pickle
import sqlite3
import tarfile
import zlib
from contextlib import closing
from pathlib import Path

import pytest
from surveillance_lab import FOR_A_CLIENT, FOR_THE_FIRM, SELL, Market, layer

from bench.surveillance import packed
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.operators.cases import case_command
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.surveillance import checkpoints, notes
from replicated_exchange.posttrade.surveillance.database import add_alerts
from replicated_exchange.posttrade.surveillance.memory import Memory
from replicated_exchange.posttrade.surveillance.monitor import Monitor
from replicated_exchange.posttrade.surveillance.questions import answer
from replicated_exchange.posttrade.surveillance.writer import AlertWriter


@pytest.fixture(scope="module")
def day():
    """Five rules raise an alert, and the first alert is closed twice."""
    market = Market()
    market.note(notes.relating("FAMILY", ["BOB", "FUND"]))
    market.cancel(*layer(market))
    market.wait(1)
    for amount in 9_500, 9_800, 9_900:
        market.pay("OTHER", amount)
        market.trade("BOB", "FUND", 100, 100.00)
    market.pay("OTHER", -29_000)
    market.trade("DESK", "MAKER", 2_000, 100.00, memo=FOR_THE_FIRM)
    market.trade("CLIENTS", "MAKER", 10_000, 100.20, memo=FOR_A_CLIENT)
    market.trade("CROWD", "DESK", 2_000, 100.15, taker=SELL, memo=FOR_THE_FIRM)
    for reason in "<b>a test</b>", "too late":
        market.note(case_command("close", market.alerts()[0].id, "", reason))
    return market


@pytest.fixture
def path(tmp_path):
    return tmp_path / "alerts.db"


def follow(path, batches, *, is_killed=False):
    """Continue the file, a log entry for each write. Only the first write makes a checkpoint."""
    writer = AlertWriter(path)
    after = writer.open()
    for batch in batches:
        if after is None or batch.position.number > after.number:
            writer.write([batch._replace(events=packed(batch.events))])
    if is_killed:
        writer._monitor = None
    writer.close()


def content(path):
    listed = answer(path, "list", {})["alerts"]
    return [answer(path, "show", {"id": each["id"]})["alert"] for each in listed]


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_restart_after_any_event_gives_the_same_alerts(day, tmp_path, path, is_killed):
    follow(path, day.batches)
    assert len({each["rule"] for each in content(path)}) == 5
    restarted = tmp_path / "restarted.db"
    for end in range(1, len(day.batches) + 1):
        follow(restarted, day.batches[:end], is_killed=is_killed)
    assert content(restarted) == content(path)


def test_the_first_closing_counts(day, path):
    follow(path, day.batches)
    found = answer(path, "list", {"status": "closed"})
    [alert] = found["alerts"]
    assert (found["total"], found["open"], alert["rule"]) == (1, 4, "layering")
    assert (alert["closed"]["reason"], alert["closed"]["time_ns"]) == (
        "<b>a test</b>",
        day.batches[-2].time_ns,
    )


def test_filters_and_pages(day, path):
    follow(path, day.batches)

    def rules(**values):
        return [each["rule"] for each in answer(path, "list", values)["alerts"]]

    assert rules(account="OTHER") == ["pass_through", "structuring"]
    assert rules(account="OTH") == rules(symbol="' OR 1 --") == []
    assert rules(symbol="ACME", status="open") == ["front_running", "wash_trades"]
    assert rules(rule="layering") == rules(to_ns=content(path)[-2]["time_ns"]) == ["layering"]
    assert rules(from_ns=content(path)[0]["time_ns"]) == ["front_running"]
    paged, page = [], {"next": ""}
    for _ in range(3):
        page = answer(path, "list", {"limit": 2, "before": page["next"]})
        paged += [each["rule"] for each in page["alerts"]]
    assert (paged, page["next"], page["total"]) == (rules(), "", 5)


@pytest.mark.parametrize(
    "values",
    [
        *({"limit": each} for each in (0, 1_001, "1", True)),
        *({"before": each} for each in ("x", "9" * 30 + ".x")),
        *({"rule": "x"}, {"status": "x"}, {"from_ns": 1 << 63}, {"account": "\ud800"}, {"x": 1}),
    ],
)
def test_a_wrong_value_is_refused(day, path, values):
    follow(path, day.batches[:1])
    with pytest.raises(ValueError, match=next(iter(values))):
        answer(path, "list", values)


@pytest.mark.parametrize("requotes", [False, True])
def test_a_silent_market_shows_the_alert_early(path, requotes):
    """The nodes may only seem silent. The alert then goes if the missing events contradict it."""
    market, writer = Market(), AlertWriter(path)
    market.cancel(*layer(market))
    writer.open()
    writer.write(market.batches)
    assert content(path) == []
    writer.check()
    early, written = content(path), len(market.batches)
    assert len(early) == writer.facts()["open_alerts"] == 1
    market.enter("ANN", SELL, 3_000 if requotes else 1, 100.02)
    market.wait(1)
    market.pay("BOB", 1)
    for batch in market.batches[written:]:
        writer.write([batch])
    writer.close()
    assert content(path) == ([] if requotes else early)


def test_a_restore_takes_back_the_alerts_and_the_closings_of_the_lost_events(day, tmp_path, path):
    follow(path, day.batches)
    kept = [each for each in day.batches if each.position.number < content(path)[1]["event_seq"]]
    writer = AlertWriter(path)
    after = writer.open()
    with pytest.raises(Unavailable, match="never had"):
        writer.on_lost_history(after, "another history")
    writer.gaps = Gaps([(kept[-1].position.number, 10**9)])
    writer.on_lost_history(after, "lost")
    writer.close()
    follow(path, kept)
    follow(tmp_path / "fresh.db", kept)
    assert content(path) == content(tmp_path / "fresh.db")
    assert [each["status"] for each in content(path)] == ["open"] * 3


def test_a_damaged_checkpoint_is_skipped(day, tmp_path, path):
    follow(path, day.batches[:20])
    with closing(sqlite3.connect(path)) as db, db:
        db.execute("UPDATE checkpoints SET memory = substr(memory, 1, 99)")
    follow(path, day.batches)
    follow(tmp_path / "fresh.db", day.batches)
    assert content(path) == content(tmp_path / "fresh.db")


def test_the_rules_continue_with_the_memory_of_release_21407493(tmp_path):
    folder = Path(__file__).parents[2] / "exchange" / "releases"
    with tarfile.open(folder / "21407493-killed.tar.xz") as archive:
        for member in archive:
            if member.name.removeprefix("./").startswith("day1/data/surveillance/alerts.db"):
                (tmp_path / Path(member.name).name).write_bytes(archive.extractfile(member).read())
    writer = AlertWriter(tmp_path / "alerts.db")
    assert writer.open().number == 7_254
    memory = writer._monitor.memory
    writer.close()
    assert [(each["id"], each["status"]) for each in content(tmp_path / "alerts.db")] == [
        ("wash_trades-197", "closed"),
        ("structuring-132", "open"),
    ]
    layering = memory.settings.parameters.layering
    assert (layering.orders, layering.slow_s) == (4, 600)
    assert memory.settings.related == {"GROUP1": ["ACC7", "ACC9"]}
    assert memory.pairs
    assert checkpoints.decode(checkpoints.encode(memory)).sizes() == memory.sizes()

    monitor, number = Monitor(memory), memory.event_seq
    withdrawal = EventKind.ACCOUNT_BOOKED, "", 10**6, "ACC7", 3, -29_200_0000, "", 0, 0, 0, 0, 0, ""
    memory.settings.related.clear()
    monitor.use(memory.settings)
    monitor.take(memory.time_ns, [(number + 1, withdrawal)])
    for symbol in memory.instruments:
        ended = EventKind.INSTRUMENT_DAY_ENDED, "", 0, symbol, 0, 0, 0, 0, 0, 0, 100_0000
        monitor.take(memory.time_ns + 10**9, [(number + 2, ended)])
    assert [each.rule for each in monitor.alerts] == ["pass_through"]


@pytest.mark.parametrize(("version", "count"), [(1, 5), (2, 6)])
def test_conduct_that_earlier_rules_have_reported_gets_no_second_id(day, path, version, count):
    follow(path, day.batches[:1])
    first = day.alerts()[0]
    earlier = first._replace(id="layering-1", details=first.details | {"version": version})
    with closing(sqlite3.connect(path)) as db, db:
        add_alerts(db, [earlier])
    follow(path, day.batches)
    assert len(content(path)) == count


def test_a_new_alert_reads_no_alerts_of_other_accounts(day, path):
    follow(path, [])
    alert, steps = day.alerts()[0]._replace(details={}), []
    with closing(sqlite3.connect(path)) as db, db:
        add_alerts(db, (alert._replace(id=str(n), accounts=[str(n)]) for n in range(300)))
        db.set_progress_handler(lambda: steps.append(1), 1)
        add_alerts(db, [alert])
    assert 0 < len(steps) < 300


def test_a_kill_leaves_a_large_checkpoint_in_the_format_of_the_previous_release(day, path):
    writer = AlertWriter(path, {f"{number:0200}": "FIRM" for number in range(10_000)})
    writer.open()
    with closing(writer), closing(sqlite3.connect(path)) as db:
        writer.write(day.batches)
        ((data,),) = db.execute("SELECT memory FROM checkpoints")
    assert len(zlib.decompress(data[32:])) > 2_000_000
    cut = data[32:-9]
    assert checkpoints.decode(hashlib.sha256(checkpoints._LAYOUT + cut).digest() + cut) is None


def test_no_byte_of_a_checkpoint_depends_on_the_place_of_a_class(monkeypatch):
    memory = Memory()
    stored = checkpoints.encode(memory)
    assert b"posttrade.surveillance.memory\nMemory" in zlib.decompress(stored[32:])
    for each in checkpoints._CLASSES:
        monkeypatch.setattr(each, "__module__", "elsewhere")
    assert checkpoints.encode(memory) == stored
    assert checkpoints.decode(stored).settings == memory.settings


def test_a_checkpoint_builds_only_its_own_classes(capsys):
    class Foreign:
        def __reduce__(self):
            return print, ("called",)

    body = zlib.compress(pickle.dumps(Foreign()))
    assert checkpoints.decode(hashlib.sha256(checkpoints._LAYOUT + body).digest() + body) is None
    assert capsys.readouterr().out == ""


def test_a_file_that_is_damaged_newer_or_foreign_is_refused(day, path):
    writer = AlertWriter(path)
    writer.open()
    writer.expect_exchange("one")
    writer.write(day.batches)
    with pytest.raises(Unavailable, match="belongs to exchange one"):
        writer.expect_exchange("another")
    writer.close()
    with closing(sqlite3.connect(path)) as db:
        db.execute("PRAGMA user_version = 99")
    with pytest.raises(Unavailable, match="version 99"):
        answer(path, "list", {})
    path.write_bytes(b"no database" * 100)
    with pytest.raises(Unavailable, match=r"is damaged.*replaces it by itself"):
        writer.open()


@pytest.mark.parametrize(
    ("note", "words"),
    [
        (("close", "layering-1", " "), "give a reason"),
        (("close", "layering-1", "two\nlines"), "one line"),
        (("close", "../x", "why"), "the name of an alert"),
        (("related", "G", "ANN NOBODY"), "NOBODY"),
        (("related", "G", "ANN ANN"), "two accounts"),
        (("omnibus", "NOBODY", "yes"), "NOBODY"),
        (("other", "", ""), "the topic"),
    ],
)
def test_the_nodes_refuse_a_wrong_note(day, note, words):
    *_, refusal = day.machine.apply((CommandKind.NOTE_SURVEILLANCE, *note), day.now_ns)
    assert refusal[0] == EventKind.COMMAND_REFUSED
    assert words in refusal[2]
