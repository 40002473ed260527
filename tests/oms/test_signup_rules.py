"""Sign-up in the state machine: what a gateway can cause, and what only operators decide."""

from __future__ import annotations

import pytest
from operator_lab import DAY_NS, Operators

from replicated_exchange.oms.accounts.limits import AccountType, Limits
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import BookingReason, EventKind, UsersReported
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS
from replicated_exchange.oms.operators import signup
from replicated_exchange.oms.queries.accounts import account_facts
from replicated_exchange.oms.queries.signup import invitations_page, signup_facts
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.signups import SignupMode, SignupRules, invitation_id
from replicated_exchange.oms.version import RULES_VERSION

CASH = 10_000_0000
RULES = SignupRules(
    *(int(SignupMode.OPEN), 2, int(AccountType.CASH), CASH, False, "", 500, 10**9),
    tuple(Limits(max_long=700)),
)
ANN, BOB, CYD, CODE = (letter * 16 for letter in (b"a", b"b", b"c", b"x"))
FIRST, SECOND, THIRD = "C000000001", "C000000002", "C000000003"
TEAM = Kind.ADD_TEAMS, 5_0000, (), 1, (("Bulls", "T1", "T1", "t1"),), ("",), ("K3",), (bytes(32),)


class Site(Operators):
    def __init__(self, approvals=1, rules=RULES_VERSION, **changes):
        super().__init__(1, rules=rules)
        self.do(Kind.SET_SIGNUP_RULES, *RULES._replace(**changes))
        self.do(Kind.SET_APPROVALS, approvals)

    def invite(self, uses=1, team="", code=CODE):
        return self.act("ann", Kind.ADD_INVITATIONS, ((code, team),), uses, 86_400, "May")

    def sign_up(self, name, address, mailbox=None, code=b"", key="key"):
        """Return "" or the cause of the refusal, which must leave the state as it was."""
        digests = address, mailbox or address
        asked = code.hex(), key, *(each.hex() for each in digests), name
        facts = signup_facts(self.state, TO_WEB_GATEWAYS, *asked)
        before = list(self.state.signups.rows()), len(self.state.accounts), len(self.state.users)
        self.events = self.do(Kind.SIGN_UP, TO_WEB_GATEWAYS, "R", name, key, *digests, code, "hash")
        after = list(self.state.signups.rows()), len(self.state.accounts), len(self.state.users)
        cause = facts["of_entry"] or facts["of_person"]
        assert (before == after) == (not self.events) == bool(cause)
        return cause


def test_one_command_makes_the_account_of_the_template():
    site = Site(firm="RETAIL")
    assert site.sign_up(FIRST, ANN) == ""
    state = site.state
    assert state.accounts[FIRST] == (FIRST, "RETAIL", 500, 10**9)
    account = state.ledger.accounts[FIRST]
    assert (account.cash, account.account_type, account.limits.max_long) == (CASH, 1, 700)
    assert state.sessions[f"web-{FIRST}"].account.account == FIRST
    (booked,) = (decode(each) for each in site.events if each[0] == EventKind.ACCOUNT_BOOKED)
    assert (booked.account, booked.reason, booked.amount) == (
        FIRST,
        BookingReason.OPENING_CASH,
        CASH,
    )
    answer = UsersReported(*site.events[-1])
    assert (answer.request_id, answer.users[0][:5]) == ("R", ("c000000001", FIRST, 2, 1, "hash"))


@pytest.mark.parametrize("allows_payouts", [False, True])
def test_opening_cash_leaves_only_if_the_template_allows_it(allows_payouts):
    site = Site(allows_payouts=allows_payouts)
    site.sign_up(FIRST, ANN)
    assert account_facts(site.state, FIRST)["withdrawable"] == CASH * allows_payouts
    assert site.act("ann", Kind.ADJUST_CASH, FIRST, -1_0000).has_effect == allows_payouts
    moved = site.act("ann", Kind.TRANSFER_ASSETS, FIRST, "LONG", 1_0000, "", 0, "")
    assert moved.has_effect == allows_payouts


def test_a_mailbox_gets_one_account_and_a_link_works_once():
    site = Site(max_accounts=9)
    assert site.sign_up(FIRST, ANN, BOB) == ""  # bob+ann@
    assert site.sign_up(FIRST, ANN, BOB) == "address taken"
    assert site.sign_up(SECOND, BOB) == "address taken"
    assert site.sign_up(SECOND, CYD, BOB) == "address taken"
    site.act("ann", Kind.REVOKE_USER, FIRST.lower())
    assert [row for row in site.state.signups.rows() if row[0] == FIRST.lower()] == []
    assert site.sign_up(FIRST, ANN, BOB) == "name taken"
    assert site.sign_up(SECOND, BOB) == ""
    assert site.sign_up(THIRD, ANN, BOB) == "address taken"


def test_a_gateway_cannot_exceed_the_rules():
    site = Site()
    assert [site.sign_up(name, ANN) for name in ("LONG", "ACC7", "c000000001")] == [
        "name taken"
    ] * 3
    other_page = Kind.SIGN_UP, TO_OPERATIONS_PAGES, "R", FIRST, "key", ANN, ANN, b"", "hash"
    assert site.do(*other_page) == []
    assert site.sign_up(FIRST, ANN, code=CODE) == "wrong code"
    assert site.sign_up(FIRST, ANN) == ""
    assert site.sign_up(SECOND, BOB, key="another") == "other key"
    assert [site.sign_up(SECOND, BOB), site.sign_up(THIRD, CYD)] == ["", "full"]
    site.do(Kind.SET_SIGNUP_RULES, *RULES._replace(mode=0, max_accounts=9))
    assert site.sign_up(THIRD, CYD) == "closed"


@pytest.mark.parametrize("end", ["used up", "revoked", "expired"])
def test_an_invitation_ends(end):
    site = Site(mode=int(SignupMode.INVITATION))
    site.invite(uses=1 if end == "used up" else 5)
    assert site.sign_up(FIRST, ANN) == "needs code"
    assert site.sign_up(FIRST, ANN, code=CODE[:15] + b"y") == "wrong code"  # with the right id
    assert site.sign_up(FIRST, ANN, code=CODE) == ""
    if end == "revoked":
        assert site.act("ann", Kind.REVOKE_INVITATION, invitation_id(CODE)).has_effect
    if end == "expired":
        site.now_ns += DAY_NS
        site.do(Kind.CLOCK_TICK)
    assert site.sign_up(SECOND, BOB, code=CODE) == "wrong code"
    assert not any(row["is_usable"] for row in invitations_page(site.state, 0)["invitations"])


def test_ended_codes_make_room(monkeypatch):
    monkeypatch.setattr(signup, "INVITATIONS_MAX", 1)
    site = Site()
    site.invite()
    assert "at most 1 usable codes" in site.invite(code=CYD).problem
    site.sign_up(FIRST, ANN, code=CODE)
    assert site.invite(code=CYD).has_effect
    assert list(site.state.signups.invitations) == [invitation_id(CYD)]


def test_the_code_of_a_team_adds_a_trader_and_no_cash():
    site = Site(max_accounts=0)
    assert "no team has the account T1" in site.invite(team="T1").problem
    site.act("ann", *TEAM)
    site.invite(uses=3, team="T1")
    assert site.sign_up(FIRST, ANN, code=CODE) == ""
    assert site.state.users.get(FIRST.lower()).account == "T1"
    assert (FIRST in site.state.accounts, site.state.ledger.accounts["T1"].cash) == (False, 5_0000)
    site.act("ann", Kind.REMOVE_TEAM, "T1")
    assert site.state.signups.user_at(ANN) == ""
    assert site.sign_up(SECOND, BOB, code=CODE) == "wrong code"


def test_a_new_account_waits_for_kyc_where_that_is_required():
    site = Site()
    site.do(Kind.SET_KYC_RULES, True, None)
    site.sign_up(FIRST, ANN)
    assert site.state.kyc.of(FIRST).state == KycState.SUBMITTED
    assert site.state.sessions[f"web-{FIRST}"].statuses


@pytest.mark.parametrize(
    ("changes", "outcome"),
    [
        ({"mode": 0}, "carried out"),
        ({"mode": 1, "max_accounts": 1}, "carried out"),
        ({"max_accounts": 3}, "proposed"),
        ({"mode": 1, "cash": CASH + 1}, "proposed"),
        ({"allows_payouts": True}, "proposed"),
        ({"account_type": int(AccountType.HOUSE)}, "refused"),
        ({"cash": -1}, "refused"),
        ({"firm": "firm1"}, "refused"),
    ],
)
def test_one_operator_can_only_admit_fewer(changes, outcome):
    site = Site(approvals=2)
    assert site.act("ann", Kind.SET_SIGNUP_RULES, *RULES._replace(**changes)).outcome == outcome
    assert site.invite().outcome == "proposed"


def test_an_operator_changes_an_address_or_starts_again_with_a_new_key():
    site = Site()
    site.sign_up(FIRST, ANN)
    site.sign_up(SECOND, BOB)

    def give(address, key="key", is_new=False):
        return site.act("ann", Kind.SET_USER_ADDRESS, "c000000001", key, (address, ANN), is_new)

    assert "another user has this address" in give(BOB).problem
    assert give(CYD).has_effect
    assert [site.state.signups.user_at(each) for each in (ANN, CYD)] == ["", "c000000001"]
    assert "another web-factors.key" in give(ANN, "new").problem
    assert give(ANN, "new", is_new=True).has_effect
    assert (site.state.signups.addresses, site.state.signups.key_id) == (1, "new")


@pytest.mark.parametrize(
    "command",
    [(Kind.END_DAY,), (Kind.SPLIT_SHARES, "AAPL", 2, 1)],
    ids=lambda command: command[0].name,
)
def test_a_sign_up_does_not_wait_for_work_on_all_accounts(command, monkeypatch):
    site = Site(max_accounts=500, account_type=int(AccountType.MARGIN))
    names = (f"C{number:09}" for number in range(500))

    def sign_up():
        name = next(names)
        assert site.sign_up(name, name.encode().ljust(16)) == ""
        return name

    holders = tuple((sign_up(), "AAPL", 10, 1_000_0000) for _ in range(6))
    site.act("ann", Kind.ADJUST_POSITIONS, holders)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    site.act("ann", *command)
    meanwhile = []
    while site.replica.service.continuation():
        meanwhile.append(sign_up())
        for _ in range(3):
            site.do(Kind.CONTINUE_WORK)
    assert meanwhile
    site.replica.service._machine.check_invariants()
    accounts = [site.state.ledger.accounts[name] for name in meanwhile]
    assert {(each.cash, each.equity, each.equity_before) for each in accounts} == {(CASH,) * 3}
