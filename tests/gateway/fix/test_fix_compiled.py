"""The FIX gateway makes the same bytes with and without the compiled core, and real order flow
runs in the core. `make fuzz` is the long form of these tests."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC
from random import Random
from uuid import UUID

import pytest
from client_twins import python_calls
from fix_damage import report_damaged_events, translate_mutated_requests
from fix_random import RandomClient, damaged, frame
from fix_twins import OUCH_USER, RandomRun, Twins, core_used
from support.fake_cluster import START_NS, as_the_client_has_them
from support.seeds import seeds

from replicated_exchange import native
from replicated_exchange.cluster.codec import unpack
from replicated_exchange.gateway.fix.application import request_templates, requests
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import report_templates
from replicated_exchange.gateway.fix.application.reports import application_message
from replicated_exchange.gateway.fix.session_layer.store import SessionStore, StoreError
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, RejectReason
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixEncoder,
    format_utc_timestamp,
    parse_message,
)
from replicated_exchange.protocols.fix_dictionary import VERSIONS

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(3), in_ci=2))
def test_valid_flow_runs_in_the_core(tmp_path, seed):
    counters = RandomRun(tmp_path, seed, spoiled=0).play(150)
    assert counters["commands"] > 300
    assert counters["compiled_in"] > 0.95 * counters["commands"]
    assert counters["compiled_out"] > 0.99 * counters["reports"] > 1_000


@pytest.mark.slow
@pytest.mark.parametrize("spoiled", [0.01, 0.1])
def test_wrong_messages_limits_outages_and_crashes_have_the_same_effects(tmp_path, spoiled):
    runs = [RandomRun(tmp_path / str(seed), seed, spoiled).play(100) for seed in range(4)]
    total = sum(runs[1:], runs[0])
    assert total["compiled_in"] > 0.6 * total["commands"]
    assert total["compiled_out"] > 0.8 * total["reports"]
    assert all(total[name] for name in ("garbled", "over_limit", "pauses", "resent", "disconnects"))


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "count"), [(0, 5_000), (1, 5_000), (3, 15_000)])
def test_the_core_takes_no_request_that_python_reads_differently(seed, count):
    """Seed 3 has "[N/A]" as a SecurityID(48)."""
    counted = translate_mutated_requests(seed, count)
    assert 0.2 < counted["compiled_in"] / counted["messages_in"] < 0.6


@pytest.mark.slow
def test_the_core_reports_no_event_that_python_reports_differently(tmp_path):
    run = RandomRun(tmp_path, 7, spoiled=0)
    run.play(40)
    counted = report_damaged_events(7, run.events, 5_000)
    assert 0.5 < counted["compiled_out"] / counted["reports"] < 0.9


@pytest.mark.parametrize(("cum_qty", "cum_value"), [(-1, 7), (-(2**40), 2**63), (3, -1), (0, 7)])
def test_the_core_computes_no_average_of_impossible_sums(cum_qty, cum_value):
    event = (1, "CLIENT1", "a", 1, "ACC1", "AAPL", 1, 2, 0, 9, 9, cum_qty, 9, cum_value, 0, 1)
    dialect, encoder = DIALECTS["FIX.4.4"], FixEncoder("FIX.4.4", "EXCH", "CLIENT1")
    templates = report_templates(application_message, dialect, has_notes=False)
    packed, now = as_the_client_has_them([(1, event)]), format_utc_timestamp(0)
    *_, found = native.core.fix_reports(templates, packed, 0, 0, 0, encoder.header, 0, 7, 0, 1)
    expected = b""
    with suppress(AssertionError):  # a negative price
        expected = encoder.encode(*application_message(event, 1, now, dialect, Notes()), 7, now)
    assert found == expected


def order(client, seq, *more):
    fields = [(11, seq), (21, 1), (55, "AAPL"), (54, 1), (38, 100), (40, 2), (44, 99), *more]
    return frame(client.message("D", [*fields, (60, "20240102-09:30:00")], seq, START_NS))


def logged_on(tmp_path, version="FIX.4.4", longest=512):
    twins = Twins(tmp_path, {"max_pending_per_session": 20_000, "max_message_bytes": longest})
    client = RandomClient(Random(1), 1, version)
    twins.connect("CLIENT1")
    twins.send("CLIENT1", [frame(client.logon(1, START_NS))])
    twins.run()
    return twins, client


@pytest.mark.parametrize("version", sorted(VERSIONS))
def test_an_order_behind_another_message_runs_in_the_core(tmp_path, version):
    twins, client = logged_on(tmp_path, version)
    heartbeat = frame(client.message("0", [], 3, START_NS))
    twins.send("CLIENT1", [order(client, 2) + heartbeat + order(client, 4)])
    twins.run()
    counters = twins.finish()
    assert (counters["compiled_in"], counters["messages_in"]) == (2, 4)


def test_a_whole_order_behind_a_part_of_one_is_read_with_it(tmp_path):
    twins, client = logged_on(tmp_path)
    twins.send("CLIENT1", [order(client, 2)[:50], order(client, 2), order(client, 3)])
    counters = twins.finish()
    assert (counters["garbled"], counters["commands"]) == (1, 2)


def test_an_order_that_fills_a_gap_releases_those_behind_it(tmp_path):
    twins, client = logged_on(tmp_path)
    twins.send("CLIENT1", [order(client, 3), order(client, 2)])
    assert twins.finish()["commands"] == 2


def test_the_longest_message_is_the_same_for_the_core(tmp_path):
    twins, client = logged_on(tmp_path)
    room = 512 - len(order(client, 2, (526, "")))
    for seq, size in enumerate(range(room - 3, room + 4), 2):
        twins.send("CLIENT1", [order(client, seq, (526, "x" * size))])
    assert 0 < twins.finish()["compiled_in"] < 7


def test_negative_amounts_have_their_shortest_form(tmp_path):
    twins, client = logged_on(tmp_path)
    offsets = [edge + step for edge in (2**5, 2**7, 2**15) for step in (-1, 0, 1)]
    for seq, offset in enumerate(offsets, 2):
        twins.send("CLIENT1", [order(client, seq, (211, f"-{format_price(offset)}"))])
    assert twins.finish()["compiled_in"] == len(offsets)


def test_a_restarted_gateway_does_not_report_its_last_event_again(tmp_path):
    twins, client = logged_on(tmp_path)
    twins.send("CLIENT1", [order(client, 2)])
    twins.run()
    twins.restart()
    twins.run()
    assert twins.core.session("CLIENT1").store.next_out == 3  # behind the Logon and one report
    twins.finish()


def test_no_rule_reads_a_field_that_the_core_ignores():
    read = requests._NOT_PLAIN | requests._MARKS | {1, 21, 22, 40, 54, 59}
    assert read.isdisjoint(request_templates._IGNORED)


@pytest.mark.slow
def test_a_batch_larger_than_one_write_continues_from_the_store(tmp_path):
    twins, client = logged_on(tmp_path)
    twins.send("CLIENT1", [b"".join(order(client, seq) for seq in range(2, 2_502))])
    twins.run(0)
    twins.run()
    assert twins.core.session("CLIENT1").fix.backlog == 0
    assert twins.finish()["compiled_in"] == 2_500


def test_messages_that_all_differ_fill_no_memory():
    asked, capacity = [], 512
    templates = native.core.Templates(lambda data, _: asked.append(data), capacity)
    client, count = RandomClient(Random(1), 1, "FIX.4.4"), 20 * capacity
    rules = bytes(4 * 34) + b"n\1\0\0" + bytes(4 * 17) + b"m\2\0\0"  # all else is constant
    translator = templates, rules, "CLIENT1", "ACC1", {}
    for seq in range(1, count):
        data = order(client, seq)
        native.core.fix_commands(translator, data, 0, len(data), 1, (seq, 0, 2**62, 1, 1))
        assert len(templates) <= capacity
    assert len(asked) == 2 * capacity, "it learns again, but not for each message"


def translated(shared, client, data):
    """The command that the core makes of a message with the number 2; None if it makes none."""
    dialect = DIALECTS[client.dictionary.name]
    sender = requests.Sender(client.comp_id, client.account, "", dialect, UTC, 60, 0, Notes())
    *_, command = native.core.fix_commands(
        shared.translator(sender), data, 0, len(data), 1, (2, 0, 2**62, 1, 1)
    )
    return unpack(command) if command else None


@pytest.fixture
def lessons(monkeypatch):
    """The requests for which Python makes a template."""
    made, template_of = [], request_templates.template_of
    monkeypatch.setattr(
        request_templates, "template_of", lambda how: made.append(how) or template_of(how)
    )
    return made


def test_sessions_accounts_symbols_parties_and_texts_share_one_template(lessons):
    shared = request_templates.RequestTemplates("EXCH")
    for number in range(1, 100):
        client = RandomClient(Random(1), number, "FIX.4.4")
        name, account, symbol = str(UUID(int=number)), f"OTHER{number}", f"S{number}"
        fields = [(11, name), (1, account), (453, 1), (448, "p" * number), (447, "D"), (452, 3)]
        fields += [(55, symbol), (54, 1), (38, number), (40, 3), (99, number), (59, 6)]
        fields += [(126, format_utc_timestamp(START_NS + number * 10**9)), (58, "t" * number)]
        data = frame(client.message("D", [*fields, (60, "20240102-09:30:00")], 2, START_NS))
        assert translated(shared, client, data)[1:6] == (client.comp_id, 2, account, name, symbol)
    assert len(lessons) == 1


def test_an_order_without_an_account_gets_that_of_its_own_session(lessons):
    shared = request_templates.RequestTemplates("EXCH")
    for client in (RandomClient(Random(1), number, "FIX.4.4") for number in (1, 2)):
        command = translated(shared, client, order(client, 2))
        assert command[1:4] == (client.comp_id, 2, client.account)
    assert len(lessons) == 1


def test_a_shared_template_takes_no_message_with_the_name_of_another_session():
    shared = request_templates.RequestTemplates("EXCH")
    one, other = (RandomClient(Random(1), number, "FIX.4.4") for number in (1, 2))
    assert translated(shared, one, order(one, 2))
    assert translated(shared, other, order(one, 2)) is None
    assert translated(shared, other, order(other, 2))


def test_a_client_whose_messages_all_differ_leaves_room_for_the_others(monkeypatch):
    monkeypatch.setattr(request_templates, "TEMPLATES_PER_VERSION", 8)
    monkeypatch.setattr(request_templates, "LESSONS_IN_A_ROW", 4)
    monkeypatch.setattr(request_templates, "MESSAGES_PER_ROUND", 20)
    shared = request_templates.RequestTemplates("EXCH")
    odd, honest = (RandomClient(Random(1), number, "FIX.4.4") for number in (1, 2))
    taken = [translated(shared, odd, order(odd, 2, (7928, group))) for group in range(1, 22)]
    assert [place for place, command in enumerate(taken) if command] == [0, 1, 2, 3, 20]
    assert translated(shared, honest, order(honest, 2))
    assert translated(shared, odd, order(odd, 2, (7928, 1))), "its known keys stay in the core"


def test_a_cancel_keeps_parties_that_only_their_marks_make_too_long(tmp_path):
    twins, client = logged_on(tmp_path, longest=8_192)
    parties = [(453, 70), *[(448, "a"), (452, 1)] * 70]
    fields = [(11, "c"), (41, "a"), (55, "AAPL"), (54, 1), (60, "20240102-09:30:00"), *parties]
    twins.send("CLIENT1", [frame(client.message("F", fields, 2, START_NS))])
    twins.run()
    assert twins.core.cluster.commands[-1][-1].count(b"448=a") == 70
    twins.finish()


@pytest.mark.parametrize("version", sorted(VERSIONS))
def test_a_bracket_stays_in_the_core_from_its_entry_to_its_end(tmp_path, version):
    twins, client = logged_on(tmp_path, version)
    fields = [(66, "L"), (394, 3), (1385, 2), (68, 3), (73, 3)]
    fields += [(11, "entry"), (67, 1), (55, "AAPL"), (54, 1), (38, 100), (40, 2), (44, 100)]
    fields += [(11, "profit"), (67, 2), (55, "AAPL"), (54, 2), (38, 100), (40, 2), (44, 101)]
    fields += [(11, "loss"), (67, 3), (55, "AAPL"), (54, 2), (38, 100), (40, 3), (99, 99)]
    twins.send("CLIENT1", [frame(client.message("E", fields, 2, START_NS))])
    twins.run()
    twins.apply((int(CommandKind.OPEN_SESSION), OUCH_USER, "fix-2", False, False))
    for seq, (side, quantity, price) in enumerate([(2, 100, 100), (1, 130, 99), (2, 30, 99)], 1):
        names = OUCH_USER, seq, "ACC4", f"o{seq}", "AAPL"
        twins.apply((int(CommandKind.ENTER_ORDER), *names, side, 2, 0, quantity, price * 10_000))
    twins.run()
    kinds = [event[0] for event in twins.core.cluster.events if event[1] == "CLIENT1"]
    assert {EventKind.ORDER_ACTIVATED, EventKind.ORDER_TRIGGERED} <= set(kinds)
    assert kinds.count(EventKind.LIST_REPORTED) == 2
    counters = twins.core.gateways[0].counters
    assert (counters.compiled_in, counters.compiled_out) == (1, len(kinds) - 1)  # no SessionOpened
    twins.finish()


@pytest.mark.parametrize(
    ("reason", "facts"),
    [
        (RejectReason.PRICE_OUT_OF_BAND, lambda n: (n, f"{n}-{n * 10_000}")),
        (RejectReason.UNKNOWN_ACCOUNT, lambda n: (f"A{n}", "")),
        (RejectReason.UNKNOWN_ACCOUNT, lambda n: (f"A{n}", f"B{n}")),
        (RejectReason.INVALID_EXPIRE_TIME, lambda n: (START_NS - n * 10**6, "")),
        (RejectReason.BUYING_POWER, lambda n: (f"{n}.00 needed", f"{n - 1}.00")),
        (RejectReason.PRICE_OFF_GRID, lambda n: (n, 100)),
    ],
)
def test_the_usual_rejections_of_one_reason_share_a_template(reason, facts):
    dialect, encoder = DIALECTS["FIX.4.4"], FixEncoder("FIX.4.4", "EXCH", "CLIENT1")
    templates = report_templates(application_message, dialect, has_notes=False)
    now = format_utc_timestamp(0)
    for number in range(1, 100):
        event = (int(EventKind.ORDER_REJECTED), "CLIENT1", "a", 0, f"A{number}", f"S{number}")
        event += (1, 2, 0, 9, 9, 0, 0, 0, 8, 0, int(reason), *facts(number))
        packed = as_the_client_has_them([(1, event)])
        *_, found = native.core.fix_reports(templates, packed, 0, 0, 0, encoder.header, 0, 7, 0, 1)
        message = application_message(event, 1, now, dialect, Notes())
        assert found == encoder.encode(*message, 7, now)
        assert b"Rejected with reason" not in found
    assert len(templates) == 2  # the key of its form, and that of its codes


def test_a_tick_runs_no_python_for_a_session_in_which_nothing_is_due(tmp_path):
    twins, _ = logged_on(tmp_path)
    gateway = twins.core.gateways[0]
    gateway.on_time()
    assert "OrderEntry._on_time_of" not in python_calls(gateway.on_time)
    twins.core.now_ns += 30 * NS_PER_SECOND
    assert "OrderEntry._on_time_of" in python_calls(gateway.on_time)
    twins.core.close()
    twins.reference.close()


@pytest.mark.parametrize(
    ("receipt_s", "has_gap", "sent"),
    [(0, False, "A801"), (5, False, "A81111111"), (0, True, "A822")],
)
def test_the_timers_of_a_session_expire_in_the_same_nanosecond(tmp_path, receipt_s, has_gap, sent):
    twins, client = logged_on(tmp_path)
    for side in (twins.core, twins.reference):
        side.gateways[0].receipt_ns = receipt_s * NS_PER_SECOND
    twins.send("CLIENT1", [order(client, 2)])
    twins.run()
    twins.send("CLIENT1", [order(client, 5)] if has_gap else [])
    for _ in range(75):
        twins.advance(NS_PER_SECOND - 1, 1)
        twins.advance(1, 1)
    session = twins.core.session("CLIENT1")
    stored = session.store.read_sent(1, session.store.next_out - 1)
    assert "".join(parse_message(each.frame).msg_type for each in stored).startswith(sent)
    assert session.fix.state == "disconnected"
    twins.finish()


def test_a_batch_does_not_visit_a_session_whose_commands_it_leaves_unanswered(tmp_path):
    twins, one = logged_on(tmp_path)
    other = RandomClient(Random(1), 2, "FIX.4.4")
    twins.connect("CLIENT2")
    twins.send("CLIENT2", [frame(other.logon(1, START_NS))])
    twins.run()
    twins.send("CLIENT1", [order(one, 2)])
    twins.send("CLIENT2", [order(other, 2)])
    with core_used(False):
        assert python_calls(twins.reference.run, 1).count("OrderEntry._on_answered") == 1
    twins.core.run(1)
    assert [twins.core.session(name).unanswered.count for name in ("CLIENT1", "CLIENT2")] == [0, 1]
    twins.run()
    assert twins.core.session("CLIENT2").store.received_through == 2
    twins.finish()


def test_a_backlog_is_not_sent_from_a_damaged_store(tmp_path):
    chance, path = Random(1), tmp_path / "CLIENT1.store"
    store = SessionStore(path)
    start, frames = store.size, [chance.randbytes(size) for size in range(1, 40)]
    for seq, data in enumerate(frames, 1):
        store.append_sent(seq, data, event_seq=seq, answered_seq=0, is_admin=False)
        store.append_received(seq)
    assert store.read_frames(2, 39) == b"".join(frames[1:])
    records = path.read_bytes()[start:]
    for _ in range(2_000):
        found = native.core.fix_stored_frames(damaged(chance, records), 39)
        assert found in (None, b"".join(frames))
    with path.open("r+b") as file:
        file.seek(start + 34)
        file.write(bytes([frames[0][0] ^ 1]))
    with pytest.raises(StoreError, match=f"the record at byte {start} is damaged"):
        store.read_frames(1, 39)
    store.close()
