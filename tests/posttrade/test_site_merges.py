"""Two sites merge their notifications and their short codes, through notes at the nodes."""

import json
import sqlite3
from contextlib import closing

import pytest
from export_lab import register_of_release
from notification_lab import Office, executed

from replicated_exchange.cluster.client_port.note_board import PIECE_BYTES, NoteBoard
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.oms.events import EventKind, ExchangeRestored, UserRevoked
from replicated_exchange.posttrade.exports.short_codes import Entry, open_short_codes
from replicated_exchange.posttrade.notifications import dispatcher, other_site
from replicated_exchange.posttrade.notifications.database import MIGRATIONS
from replicated_exchange.posttrade.notifications.other_site import Copy
from replicated_exchange.posttrade.notifications.watcher import Watcher


class Site(Office):
    def __init__(self, folder, turn):
        super().__init__(folder)
        with self.database.transaction() as db:
            other_site.prepare(db)
        if turn is not None:
            self.serve(turn)

    def serve(self, turn):
        with self.database.transaction() as db:
            other_site.start_turn(db, (1 << 30) + turn << 32)

    def follow(self, log):
        """Read a log, which maps numbers to events, from the file's position on."""
        watcher = Watcher(self.database, self.settings, lambda: None)
        start = watcher.open() or Position()
        events = [each for each in log.items() if each[0] > start.number]
        watcher.write([ReadBatch(1, 10**18, events, Position(0, 1, max(log)), 0)])

    def offer(self):
        with self.database.transaction() as db:
            changes, stamp = other_site.changes_of(db), other_site.progress_of(db).stamp + 1
            other_site.note_offer(db, changes, stamp)
        return Copy(changes.stamped(stamp))

    def take(self, copy, **options):
        with self.of() as own:
            return other_site.merge(own.db, own.outbox, copy, **options)

    def acknowledge(self, other):
        with self.database.reading() as ours, other.database.transaction() as theirs:
            other_site.note_receipts(theirs, [other_site.progress_of(ours).received])

    def merge(self, other, *, is_later=False, **options):
        """One round. Returns whether this site has all changes of the other."""
        has_all = self.take(other.offer(), is_later=is_later, **options)
        self.acknowledge(other)
        return has_all

    def sign_up(self, numbers):
        """Add the rows of customers. Their destinations have their names."""
        with self.database.transaction() as db:
            for name in (f"c{number}" for number in numbers):
                db.execute("INSERT INTO users VALUES (?1, upper(?1), 1)", (name,))
                db.execute(
                    "INSERT INTO destinations (id, user, channel, address, topics, status, "
                    "created_ms, key_id) VALUES (?1, ?1, 'MAIL', ?1, '', 'ACTIVE', 1, '')",
                    (name,),
                )

    def column(self, query):
        with self.database.reading() as db:
            return [row[0] for row in db.execute(query)]

    def queue(self, destination):
        query = "SELECT body FROM notices WHERE destination = ? AND NOT has_failed ORDER BY number"
        with self.database.reading() as db:
            return [json.loads(body)["sequence"] for (body,) in db.execute(query, (destination,))]

    def destinations(self):
        return {each["destinationId"]: each for each in self.ask("overview")["destinations"]}


@pytest.fixture
def sites(tmp_path):
    east, west = Site(tmp_path / "east", 0), Site(tmp_path / "west", 1)
    with closing(east.database), closing(west.database):
        yield east, west


def fills(*numbers):
    return dict.fromkeys(numbers, executed())


def restored(last_event_seq):
    values = {"kind": EventKind.EXCHANGE_RESTORED, "owner": "", "last_event_seq": last_event_seq}
    return tuple((dict.fromkeys(ExchangeRestored._fields, 0) | values).values())


@pytest.mark.parametrize(("oldest_event", "queued"), [(0, [1, 2, 3, 4]), (3, [1, 3, 4])])
def test_a_late_destination_gets_the_meantime_and_no_other_gets_it(sites, oldest_event, queued):
    east, west = sites
    late = east.webhook()
    east.follow(fills(1))
    west.follow(fills(1, 2))
    new = west.webhook("https://a.test/new")
    west.follow(fills(1, 2, 3))
    west.merge(east, oldest_event=oldest_event)
    west.follow(fills(1, 2, 3, 4))
    assert (west.queue(late), west.queue(new)) == (queued, [3, 4])


def test_the_latest_change_and_each_erasure_count_at_both_sites(sites):
    east, west = sites
    first, second, erased = (east.webhook(f"https://a.test/{n}") for n in range(3))
    west.merge(east, is_later=True)
    east.ask("change_destination", first, ["FILLS"])
    for topics in (["FILLS"], ["PRICE_ALERTS"]):
        east.ask("change_destination", second, topics)
    east.ask("delete_destination", erased)
    west.ask("change_destination", second, ["MARGIN_CALLS"])
    west.ask("change_destination", erased, ["FILLS"])
    for _ in range(2):
        west.merge(east)
        east.merge(west, is_later=True)
    for site in sites:
        topics = {key: each["topics"] for key, each in site.destinations().items()}
        assert topics == {first: ["FILLS"], second: ["MARGIN_CALLS"]}


def test_an_address_that_was_added_at_both_sites_gets_each_fill_once(sites):
    east, west = sites
    west.now += 1
    earlier, later = east.webhook(), west.webhook()
    west.merge(east)
    west.follow(fills(1))
    assert (west.queue(earlier), west.queue(later)) == ([], [1])
    assert later in west.destinations()[earlier]["lastError"]


def test_a_revocation_and_a_disaster_that_are_read_again_spare_later_rows(sites):
    east, west = sites
    of_revoked, of_bob = east.webhook(), east.webhook(user="bob")
    of_account_2 = executed("ACC2")
    east.follow({1: of_account_2, 2: of_account_2})
    revoked = dict.fromkeys(UserRevoked._fields, "") | {"kind": EventKind.USER_REVOKED}
    log = {1: of_account_2, 100: restored(1)}
    log[101] = tuple((revoked | {"name": "ann"}).values())
    west.follow(log)
    with west.database.transaction() as db:
        db.execute("INSERT INTO users VALUES ('ann', 'ACC1', 2)")
    of_successor = west.webhook("https://a.test/new")
    west.follow(log := log | fills(102))
    west.merge(east)
    west.follow(log)
    assert [west.queue(each) for each in (of_revoked, of_bob, of_successor)] == [
        [],
        [1, 100],
        [102],
    ]
    assert list(west.destinations()) == [of_successor]


IDS = "SELECT id FROM destinations ORDER BY id"


def test_idle_customers_cost_no_work_and_get_no_mail_about_a_restore(tmp_path):
    def steps_with(customers):
        east, west = (Site(tmp_path / f"{name}{customers}", 0) for name in ("east", "west"))
        with closing(east.database), closing(west.database):
            east.sign_up(range(customers))
            east.follow(fills(1))
            west.merge(east, is_later=True)
            steps = []
            for site in (east, west):
                with site.database.reading() as db:
                    db.set_progress_handler(lambda: steps.append(1), 100)
            hook = east.webhook()
            east.follow(fills(1, 2))
            assert west.merge(east, is_later=True)
            with east.database.transaction() as db:
                survey = dispatcher._tidy_up(east.now, db)
            assert (survey["destinations"], west.queue(hook)) == (customers + 1, [2])
            counted = len(steps)
            west.follow({100: restored(2)})
            assert west.column("SELECT DISTINCT destination FROM notices") == [hook]
            return counted

    assert steps_with(1_000) <= steps_with(10) + 2


def test_rows_that_exceed_a_copy_follow_in_turns_and_again_to_an_empty_file(
    sites, tmp_path, monkeypatch
):
    monkeypatch.setattr(other_site, "COPY_BYTES", 1_500)
    east, west = sites
    hook = east.webhook()
    east.sign_up(range(20))
    east.follow(fills(1))
    rounds = 1
    while not west.merge(east, is_later=True):
        rounds += 1
        east.follow(fills(rounds))
        east.offer()  # nobody reads this one
    assert (rounds > 3, west.column(IDS)) == (True, east.column(IDS))
    east.ask("delete_destination", "c3", user="c3")
    with closing((empty := Site(tmp_path / "empty", 1)).database):
        assert not empty.merge(east, is_later=True)
        while not empty.merge(east, is_later=True):
            pass
        assert empty.column(IDS) == east.column(IDS)
        empty.follow(fills(*range(1, rounds + 2)))
        assert empty.queue(hook) == list(range(1, rounds + 2))


def test_a_site_that_takes_over_between_two_copies_loses_and_repeats_nothing(sites, monkeypatch):
    east, west = sites
    stale = east.webhook("https://a.test/stale")
    east.follow(fills(1))
    west.merge(east, is_later=True)
    east.follow(fills(1, 2))
    new = east.webhook("https://a.test/new")
    east.ask("change_destination", stale, ["FILLS"])
    monkeypatch.setattr(other_site, "COPY_BYTES", 1)
    assert not west.merge(east, is_later=True)
    west.follow(fills(1, 2, 3))
    assert (west.queue(stale), west.queue(new)) == ([1, 2, 3], [3])


def test_a_change_between_a_copy_and_its_acknowledgement_is_sent(sites):
    east, west = sites
    hook = east.webhook()
    west.take(east.offer(), is_later=True)
    east.follow(fills(1))
    west.acknowledge(east)
    west.merge(east, is_later=True)
    assert (west.queue(hook), east.offer().tables["destinations"]) == ([1], [])


@pytest.fixture
def three(tmp_path):
    """The first has served, and the others have all its rows."""
    files = [Site(tmp_path / name, turn) for name, turn in (("a", 0), ("b", None), ("c", None))]
    files[0].sign_up(range(3))
    copy = files[0].offer()
    assert all(each.take(copy, is_later=True) for each in files[1:])
    files[1].acknowledge(files[0])
    yield files
    for each in files:
        each.database.close()


def test_the_files_that_have_followed_need_only_the_changes_of_the_next_turn(three):
    a, b, c = three
    b.serve(1)
    b.sign_up([3])
    copy = b.offer()
    assert [*copy.column("destinations", "id")] == ["c3"]
    for each in (a, c):
        assert each.take(copy, is_later=True)
        assert (each.column(IDS), each.column("SELECT id FROM unshared")) == (b.column(IDS), [])


def test_an_empty_file_gets_the_rows_that_the_serving_one_has_only_merged(three, tmp_path):
    b = three[1]
    b.serve(1)
    with closing((empty := Site(tmp_path / "empty", None)).database):
        assert [empty.merge(b, is_later=True) for _ in range(2)] == [False, True]
        assert empty.column(IDS) == ["c0", "c1", "c2"]


def test_a_file_that_has_missed_a_copy_notices_that_in_the_next_turn(three):
    a, b, c = three
    a.sign_up([3])
    b.merge(a, is_later=True)
    b.serve(1)
    assert [c.merge(b, is_later=True) for _ in range(2)] == [False, True]
    assert c.column(IDS) == a.column(IDS)


def test_an_empty_file_that_has_served_gets_all_rows_from_one_that_has_waited(three, tmp_path):
    c = three[2]
    with closing((empty := Site(tmp_path / "empty", 1)).database):
        c.merge(empty, is_later=True)
        assert empty.merge(c)
        assert (empty.column(IDS), c.offer().tables["destinations"]) == (["c0", "c1", "c2"], [])


def test_a_change_stays_in_the_copies_until_all_files_have_it(three):
    a, b, c = three
    a.sign_up([3])
    b.take(a.offer(), is_later=True)
    with a.database.transaction() as db:
        receipts = [each.column("SELECT received FROM copies")[0] for each in (b, c)]
        other_site.note_receipts(db, receipts)
    assert c.merge(a, is_later=True)
    assert c.column(IDS) == a.column(IDS)


def test_the_release_can_still_open_the_file(sites):
    with closing(sqlite3.connect(sites[0].path)) as db:
        assert db.execute("PRAGMA user_version").fetchone() == (len(MIGRATIONS),) == (1,)


def test_two_registers_give_each_code_one_meaning(tmp_path):
    def entry(code, identity):
        return Entry("FIRM1", code, 20300101, "algorithm", identity)

    paths = [tmp_path / site / "short-codes.db" for site in ("east", "west")]
    for path, identity in zip(paths, ("OF-ACTIVE", "OF-WAITING"), strict=True):
        register_of_release(path, entry("5", identity), *(entry(n, "ERASED") for n in "679"))
    with (
        open_short_codes(paths[0], writes=True) as east,
        open_short_codes(paths[1], writes=True) as west,
    ):
        east.add([entry("8", "EARLIER")])
        west.add([entry("8", "LATER")])
        east.add([entry("6", "ERASED-UNSEEN")])
        west.erase_code("FIRM1", "6")
        west.erase_code("FIRM1", "7")
        west.erase(each.key for each in list(west.entries("FIRM1", "9")))
        east.add([entry("7", "AGAIN")])
        assert east.merge(west.copy()[1], yields=False) == [("FIRM1", "8")]
        assert west.merge(east.copy()[1], yields=True) == [("FIRM1", "5")]
        for register in (east, west):
            found = {each.code: each.identity for each in register.entries() if each.identity}
            assert found == {"5": "OF-ACTIVE", "7": "AGAIN", "8": "LATER"}
        assert east.copy()[0] == west.copy()[0]
    assert not any(b"ERASED" in path.read_bytes() for path in tmp_path.glob("*/*"))


def test_a_note_is_whole_bounded_and_only_for_its_owner():
    board, own = NoteBoard(), frozenset({"client-posttrade"})
    heading = ("codes", "east", 7, (1, 2), 2)

    def ask(*request, certificate=own, exchange="x"):
        return board.answer((exchange, "posttrade", *request), certificate, "x")

    ask("put", heading, 0, b"sec")
    assert ask("list") == []
    ask("put", heading, 1, b"ret")
    assert ask("list", certificate=frozenset({"client-operator"})) == [heading]
    assert [ask("get", heading, index, b"") for index in (0, 1)] == [b"sec", b"ret"]
    other = {"certificate": frozenset({"client-fix-1"})}
    for request, options, sentence in [
        (("get", heading, 0, b""), other, "need its certificate"),
        (("put", heading, 0, b""), other, "need its certificate"),
        (("list",), {"exchange": "y"}, "does not serve"),
        (("get", heading, 2, b""), {}, "no such piece"),
        (("put", heading, 1, b""), {}, "earlier pieces"),
        (("put", heading, 0, bytes(PIECE_BYTES + 1)), {}, "no room"),
        (("put", ("codes", "east", 7, (), 10**6), 0, b""), {}, "malformed"),
    ]:
        with pytest.raises(ValueError, match=sentence):
            ask(*request, **options)
