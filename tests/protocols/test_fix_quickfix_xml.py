"""The published dictionaries say what the gateways' tables say. Real engines read them in
tests/interop/test_stock_dictionary.py."""

from __future__ import annotations

from xml.etree.ElementTree import fromstring

import pytest

from replicated_exchange.protocols import fix42_tables, fix44_tables, fix50_tables, fix50sp2_tables
from replicated_exchange.protocols.fix_quickfix_xml import DICTIONARY_NAMES, quickfix_dictionary
from replicated_exchange.protocols.fix_tolerance import CustomTags


def read(name, custom_tags=()):
    return fromstring(quickfix_dictionary(name, CustomTags.of(custom_tags)))


def layout_of(root, element):
    """In the notation of the tables."""
    tags = {field.get("name"): field.get("number") for field in root.find("fields")}
    return " ".join(
        tags[each.get("name")]
        + "!" * (each.get("required") == "Y")
        + (f"({layout_of(root, each)})" if each.tag == "group" else "")
        for each in element
    )


def layouts_in(root):
    return {each.get("msgtype"): layout_of(root, each) for each in root.find("messages")}


def values_of(root, tag):
    field = root.find(f"fields/field[@number='{tag}']")
    return {value.get("enum"): value.get("description") for value in field}


@pytest.mark.parametrize(
    ("tables", "names"),
    [
        (fix42_tables.TABLES, ["FIX.4.2"]),
        (fix44_tables.TABLES, ["FIX.4.4"]),
        (fix50_tables.TABLES, ["FIXT.1.1", "FIX.5.0"]),
        (fix50_tables.SP1_TABLES, ["FIXT.1.1", "FIX.5.0SP1"]),
        (fix50sp2_tables.TABLES, ["FIXT.1.1", "FIX.5.0SP2"]),
    ],
    ids=["4.2", "4.4", "5.0", "5.0SP1", "5.0SP2"],
)
def test_the_layouts_are_those_of_the_tables_but_779_is_optional(tables, names):
    roots = [read(name) for name in names]
    published = [each for root in roots for each in layouts_in(root).items()]
    expected = [
        (msg_type, " ".join(text.replace("779!", "779").split()))
        for msg_type, text in tables.messages.items()
    ]
    assert sorted(published) == sorted(expected)
    assert layout_of(roots[0], roots[0].find("header")).split() == tables.header.split()
    assert layout_of(roots[0], roots[0].find("trailer")) == tables.trailer


def test_fixt_has_the_session_layer_and_lists_the_application_versions():
    transport, application = read("FIXT.1.1"), read("FIX.5.0SP2")
    assert transport.attrib == {"type": "FIXT", "major": "1", "minor": "1", "servicepack": "0"}
    assert application.attrib == {"type": "FIX", "major": "5", "minor": "0", "servicepack": "2"}
    assert sorted(layouts_in(transport)) == list("012345A")
    assert len(application.find("header")) == len(application.find("trailer")) == 0
    assert values_of(transport, 1128).keys() >= set("789")


@pytest.mark.parametrize("name", DICTIONARY_NAMES)
def test_code_generators_get_unique_identifiers(name):
    root = read(name, [5001, "*"])
    groups = [[each.get("name") for each in root.find(part)] for part in ("messages", "fields")]
    groups += [[value.get("description") for value in field] for field in root.find("fields")]
    for names in groups:
        assert len(set(names)) == len(names), names
        assert all(each.isidentifier() for each in names), names


def test_values_have_their_names_and_differ_by_version():
    assert values_of(read("FIX.4.4"), 54)["5"] == "SELL_SHORT"
    assert values_of(read("FIX.4.4"), 150)["F"] == "TRADE"
    assert "F" not in values_of(read("FIX.4.2"), 150)


def test_a_session_gets_the_custom_tags_that_it_tolerates_and_no_others():
    listed, of_all = layouts_in(read("FIX.4.4", [5001])), layouts_in(read("FIX.4.4", ["*"]))
    assert listed["E"].endswith(" 5001)")
    for msg_type in "D89":
        assert listed[msg_type].endswith(" 5001")
        assert "1815" not in listed[msg_type].split()
        assert of_all[msg_type].endswith(" 522 1815 2404 1868(1869 1870)")


def test_a_tolerant_session_gets_the_order_fields_of_later_versions():
    plain, tolerant = layouts_in(read("FIX.4.2")), layouts_in(read("FIX.4.2", [5001]))
    assert ("21!" in plain["D"].split(), "21" in tolerant["D"].split()) == (True, True)
    for msg_type in "D89":
        assert ("526" in plain[msg_type].split(), "526" in tolerant[msg_type].split()) == (
            False,
            True,
        )
    assert "453(448 447 452 2376 802(523 803))" in layouts_in(read("FIX.4.4", [5001]))["8"]
