"""The customers of one invitation code, and their ranking."""

from __future__ import annotations

import pytest
from test_signup_rules import ANN, BOB, CASH, CODE, CYD, FIRST, SECOND, TEAM, THIRD, Site

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries import cohorts
from replicated_exchange.oms.queries.competition import ranked
from replicated_exchange.oms.state import big_dict
from replicated_exchange.oms.state.cohorts import Cohorts
from replicated_exchange.oms.state.signups import Signups, invitation_id

OTHER = b"y" * 16


def invite(site, uses=5, team=""):
    return site.act("ann", Kind.ADD_INVITATIONS, ((CODE, team),), uses, 86_400, "May", True)


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setattr(big_dict, "KEYS_PER_DICT", 2)
    site = Site(max_accounts=9)
    invite(site)
    site.invite(code=OTHER)
    for name, address, code in (FIRST, ANN, CODE), (SECOND, BOB, CODE), (THIRD, CYD, OTHER):
        assert site.sign_up(name, address, code=code) == ""
    return site


def ranking(site, account):
    code_id = cohorts.ranked_code(site.state, TO_WEB_GATEWAYS, account)
    rows = ranked(cohorts.code_ranking(site.state, TO_WEB_GATEWAYS, code_id)["standings"])
    return [(each.team, each.value, each.result) for each in rows]


def test_a_ranking_has_the_customers_of_its_code_and_a_deposit_is_no_result(site):
    site.act("ann", Kind.ADJUST_CASH, SECOND, 5_0000)
    assert ranking(site, FIRST) == [("Trader 1", CASH, 0), ("Trader 2", CASH + 5_0000, 0)]
    assert ranking(site, THIRD) == ranking(site, "LONG") == []
    assert Cohorts(site.state.cohorts.rows()).by_code == site.state.cohorts.by_code
    assert Signups(site.state.signups.rows()).invitations == site.state.signups.invitations


def test_a_ranking_outlasts_its_code_and_loses_revoked_users(site):
    site.act("ann", Kind.REVOKE_INVITATION, invitation_id(CODE))
    site.act("ann", Kind.REVOKE_USER, FIRST.lower())
    assert (ranking(site, FIRST), ranking(site, SECOND)) == ([], [("Trader 2", CASH, 0)])
    assert "exists already" in invite(site).problem
    site.act("ann", Kind.REVOKE_USER, SECOND.lower())
    assert [*site.state.cohorts.by_code] == [invitation_id(OTHER)]


def test_a_ranking_needs_a_bounded_number_of_own_accounts():
    site = Site()
    site.act("ann", *TEAM)
    assert "ranking of the competition" in invite(site, team="T1").problem
    assert all("2 to 2,000 uses" in invite(site, uses).problem for uses in (1, 2_001))
    assert invite(site, 2_000).has_effect


def test_customers_are_listed_in_pages_by_code_and_by_address(site, monkeypatch):
    monkeypatch.setattr(cohorts, "CUSTOMERS_PER_PAGE", 2)

    def page(code_id="", address=b"", first=0):
        found = cohorts.customers_page(site.state, code_id, address.hex(), first)
        return found["total"], *(each["account"] for each in found["customers"])

    assert [page(first=first) for first in (0, 2, 3)] == [(3, THIRD, SECOND), (3, FIRST), (3,)]
    assert [page(invitation_id(CODE)), page("none")] == [(2, SECOND, FIRST), (0,)]
    assert [page(address=BOB), page(address=OTHER)] == [(1, SECOND), (0,)]


def own(site, account, kind, *values):
    user = site.state.users.get(account.lower())
    assert site.do(kind, TO_WEB_GATEWAYS, user.name, user.generation, "R", *values)


def accounts(site):
    return [each["account"] for each in cohorts.customers_page(site.state, "", "", 0)["customers"]]


def test_a_customer_with_a_new_address_keeps_the_place_in_the_list(site):
    own(site, FIRST, Kind.CHANGE_OWN_ADDRESS, "key", OTHER, OTHER)
    assert accounts(site) == [THIRD, SECOND, FIRST]


@pytest.mark.parametrize(("rules", "order"), [(6, [FIRST, SECOND]), (7, [SECOND, FIRST])])
def test_an_address_from_an_operator_moves_a_customer_only_under_old_rules(rules, order):
    site = Site(rules=rules)
    assert site.sign_up(FIRST, ANN) == site.sign_up(SECOND, BOB) == ""
    given = site.act("ann", Kind.SET_USER_ADDRESS, FIRST.lower(), "key", (CYD, CYD), False)
    assert (given.has_effect, accounts(site)) == (True, order)


def test_the_list_by_result_shows_resets_and_has_closed_accounts_last(site, monkeypatch):
    def page(code=CODE, first=0):
        return cohorts.customers_page(site.state, invitation_id(code), "", first, "result")

    def rows(*asked):
        fields = "account", "rank", "result", "resets", "is_closed"
        return [tuple(map(each.get, fields)) for each in page(*asked)["customers"]]

    site.do(Kind.SET_MAX_RESETS, 2)
    for number in 1, 2:
        own(site, SECOND, Kind.RESET_OWN_ACCOUNT, number)
    assert rows() == [(FIRST, 1, 0, 0, False), (SECOND, 1, 0, 2, False)]
    own(site, FIRST, Kind.CLOSE_OWN_ACCOUNT)
    assert rows() == [(SECOND, 1, 0, 2, False), (FIRST, None, None, 0, True)]
    assert rows(CODE, 1) == rows()[1:]
    monkeypatch.setattr(cohorts, "TEAMS_MAX", 1)
    assert (page()["can_rank"], rows(OTHER)) == (False, [(THIRD, 1, 0, 0, False)])
