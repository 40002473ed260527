"""The names of enumerated values."""

import pytest

from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_values import VALUES, value_name

OF_ORDERS = (18, 39, 40, 54, 59, 102, 103, 150, 373, 378, 380, 434, 851)


def test_a_name_is_one_word_and_is_unique_within_its_field():
    for tag, text in VALUES.items():
        names = dict(map(str.split, text.split(","))).values()
        assert all(map(str.isalnum, names)), tag
        assert len(set(names)) == len(names), tag


@pytest.mark.parametrize("dictionary", VERSIONS.values(), ids=list(VERSIONS))
def test_each_code_of_orders_and_reports_has_a_name(dictionary):
    codes = [(tag, code) for tag in OF_ORDERS for code in dictionary.enumerations.get(tag, ())]
    codes += [(35, each) for each in filter(dictionary.supports, dictionary.msg_types)]
    assert [each for each in codes if not value_name(*each)] == []
