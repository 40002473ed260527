"""Guards against operators' mistakes, taken out one at a time: a seed must notice each."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.consensus.founding import Founding
from replicated_exchange.cluster.retention.holds import Holds
from replicated_exchange.cluster.sites import promotion, safety_keeper
from replicated_exchange.cluster.sites.member import SiteMember
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.exchange.backups import make
from replicated_exchange.exchange.lost_events import copies
from replicated_exchange.harness.simulation.mutations import Mutation, always, edited, search
from replicated_exchange.harness.whole.slips.run import run_seed
from replicated_exchange.oms.trading import payouts
from replicated_exchange.posttrade.restore_confirmation import Takeover

MISTAKES: Final = (
    Mutation(
        "founding asks who knows a log",
        "voters with empty disks found a new exchange",
        Founding,
        "obstacle",
        always(""),
        also=((SiteMember, "_lacks_events", always("")),),
        noticed_by="a second meaning",
    ),
    Mutation(
        "the witness stores hand-overs",
        "the site that has handed over trades again",
        Witness,
        "_grant",
        edited("self.active.learn(question)"),
    ),
    Mutation(
        "a later history needs --force",
        "a plain promotion of the replaced site undoes the trades of the other one",
        promotion,
        "_later_history",
        always(""),
        noticed_by="without --force",
    ),
    Mutation(
        "the log has the safety settings",
        "an older exchange.toml switches the witness off",
        safety_keeper,
        "values_of",
        edited("core.members.current.safety or (_configured(core),)", "(_configured(core),)"),
        noticed_by="two sites take orders",
    ),
    Mutation(
        "a backup has store and ledger",
        "debts and order history vanish in a restore",
        make._Copier,
        "_of_processes",
        edited("Format.STORE and is_file_unused:", "Format.STORE:"),
        noticed_by="the store",
    ),
    Mutation(
        "the records hold events back",
        "the nodes delete what a stopped store lacks",
        Holds,
        "_tick",
        edited("if has_room:", "if False:"),
        noticed_by="the store",
    ),
    Mutation(
        "a restore must be confirmed",
        "a rehearsal takes real trades out of the archive",
        Takeover,
        "require",
        edited("later.gap in self._confirmed and not is_back", "True"),
        noticed_by="a rehearsal",
    ),
    Mutation(
        "lost payments are booked again",
        "a withdrawal that only the old folders have is paid a second time",
        copies._Search,
        "_keep",
        always(None),
        noticed_by="the bank pays twice",
    ),
    Mutation(
        "payouts wait for the confirmation",
        "the back office repeats a withdrawal before an operator has seen the list",
        payouts,
        "refusal_by_block",
        always(""),
        noticed_by="the bank pays twice",
    ),
)
FOUND_AT: Final = dict(
    zip((each.rule for each in MISTAKES), (1, 1, 4, 5, 3, 6, 9, 15, 3), strict=True)
)
"""The seed that is tried first. A change of the product or of a story may move it."""


def find(number: int, seeds: range) -> tuple[int | None, int, str]:
    """As in harness/whole/mutations.py."""
    mistake = MISTAKES[number]
    return search(mistake, (FOUND_AT[mistake.rule], *seeds), run_seed)
