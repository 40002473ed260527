"""Parts of an archive without an exchange."""

from datetime import UTC

from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.storage.event_store import Record
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.archive.draft import Draft, completed, upload
from replicated_exchange.posttrade.archive.manifest import ACTIONS, Manifest
from replicated_exchange.posttrade.archive.storage import Folder

HOUR_NS = 3600 * 10**9
MIDNIGHT_NS = 1_893_456_000 * 10**9  # 2030-01-01T00:00Z
KEPT_UNTIL_S = 2_200_000_000
EVENT = (int(EventKind.SESSION_CLOSED), "CLIENT1")


def record(number, hour=0, events=(EVENT,), index=None):
    time_ns = MIDNIGHT_NS + hour * HOUR_NS
    return Record(index or number, 1, time_ns, number, len(events), pack(events))


class Writer:
    """Adds parts as the archiver does."""

    def __init__(self, folder):
        self.root, self.drafts = folder / "archive", folder / "draft"
        self.storage, self.last = Folder(self.root), None
        self.times = {"made_s": 1, "kept_until_s": KEPT_UNTIL_S}

    def draft(self, first, last, day, after=None, gaps=(), events=(EVENT,)):
        draft, before = Draft(self.drafts, Calendar(UTC), 1 << 20, 3600), self.last
        records = [record(n, 24 * day, events) for n in range(first, last + 1, len(events))]
        assert draft.add_events(records)
        draft.write_frames(ACTIONS, draft.actions.found)
        draft.write("other/supplement", b"a text")
        manifest = Manifest(
            number=before.number + 1 if before else 1,
            previous=before.sha256 if before else "",
            previous_kept_until_s=KEPT_UNTIL_S if before else 0,
            exchange_id="ours",
            **self.times,
            day=draft.day,
            time_zone="UTC",
            ends_day=False,
            after_event=first - 1 if after is None else after,
            first_event=first,
            last_event=last,
            first_time_ns=draft.first.time_ns,
            last_time_ns=draft.last.time_ns,
            epochs=((first, 1),),
            gaps=gaps,
            last_index=last,
            actions=len(draft.actions.found),
        )
        draft.complete(manifest, None)
        return completed(self.drafts)

    def add(self, *arguments, **options):
        self.last = upload(self.drafts, self.draft(*arguments, **options), self.storage)
