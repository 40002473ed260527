"""The answers of a node have the types that the catalog declares, as they arrive at a caller."""

from typing import get_args, get_type_hints

import msgspec
import pytest
from sample_commands import SAMPLES, open_exchange

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.oms import answers
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.query import Query, Where
from replicated_exchange.oms.queries.table import OPERATOR_QUERIES, QUERIES

DECLARED = {name: each for name, each in vars(catalog).items() if isinstance(each, Query)}
FUNCTIONS = QUERIES | OPERATOR_QUERIES
NEED_A_PEER = {"messages", "moved", "common"}


def test_each_query_is_declared_and_answered_once():
    assert all(name == each.name.upper() for name, each in DECLARED.items())
    answered = [*QUERIES, *OPERATOR_QUERIES, "status", "audit"]
    assert sorted(answered) == sorted(each.name for each in DECLARED.values())


def test_a_query_to_each_partition_says_how_the_answers_become_one():
    of_first = Query("", Where.HOME).merge
    for each in DECLARED.values():
        is_merged = each.where in (Where.EACH, Where.EACH_PAGED, Where.OF_FILL)
        assert (each.merge is not of_first) == is_merged, each.name


def special_values(account):
    """For the queries that refuse empty values, or answer nothing to them."""
    return {
        **dict.fromkeys(("account", "balances", "fees", "kyc_of", "account_sessions"), (account,)),
        **dict.fromkeys(("active_users", "officers", "web_gateways"), ("*",)),
        **dict.fromkeys(("ranking", "credentials"), (TO_WEB_GATEWAYS, 0)),
        **dict.fromkeys(("ranked_code", "code_ranking"), (TO_WEB_GATEWAYS, account)),
        "customers": ("", "", 0, "newest"),
        "session_accounts": ("*", "S1"),
        "has_mandate": ("*", "S1", account),
        "session": ("S1",),
        "entry_status": ("S1", "AAPL"),
        "positions": (account, 0),
        "limits": (int(Scope.ACCOUNT), account),
        "payment": (int(CommandKind.ADJUST_CASH), account, 1, ""),
        "close_out_warning": (int(CommandKind.RECORD_PAYMENT), 1, account, 1, "AAPL", 1, "B1"),
        "action_effect": ("AAPL", 1, "", 2, 1, 0),
        "shown_sessions": (TO_WEB_GATEWAYS,),
        "customer": (TO_WEB_GATEWAYS, "ann"),
        "address_of": ("*", "ann"),
        "signup": (TO_WEB_GATEWAYS, *[""] * 5),
        "firm": (TO_WEB_GATEWAYS, "", 0, "firm"),
    }


@pytest.mark.slow
def test_answers_have_the_declared_fields_and_no_others():
    """Type checking cannot see the fields that an answer takes from a NamedTuple."""
    types, machine = get_type_hints(catalog, localns={"answers": answers}), open_exchange()
    special = special_values(next(iter(machine.state.accounts)))
    for time_ns, (_, command) in enumerate(sorted(SAMPLES.items()), 3):
        machine.apply(command, time_ns)
        for name in sorted(FUNCTIONS.keys() - NEED_A_PEER) if time_ns % 5 == 0 else ():
            declared, *takes = get_args(types[name.upper()])
            values = special.get(name, [each() for each in takes if each in (str, int)])
            answer = unpack(pack(FUNCTIONS[name](machine.state, *values)))
            assert unpack(pack(msgspec.convert(answer, declared))) == answer, name
