"""Each field of an order gets the treatment that docs/reference/fix-fields.md states."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC

import pytest
from fix_script import ScriptPlayer
from support.layout import ROOT

from replicated_exchange.exchange.command_line.fix_fields import reference_page, use_of
from replicated_exchange.gateway.fix.application import order_fields
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.echoes import echo_text
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.requests import Answer, Sender, translate
from replicated_exchange.gateway.fix.drop_copy import copied_message
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import GROUP_OF
from replicated_exchange.oms.commands import FullEnterOrder
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols.fix import parse_message
from replicated_exchange.protocols.fix_dictionary import FIX50SP2
from replicated_exchange.protocols.fix_tables import parse_layout, tags_of
from replicated_exchange.protocols.fix_tolerance import order_layout

NOW = "20240102-09:30:00"
ORDER = f"11=a|55=AAPL|54=1|38=10|40=2|44=99|60={NOW}|"


def outcome_of(dialect, more):
    text = f"8=FIX|9=1|35=D|56=EXCH|{ORDER}{more}".replace("|", "\x01")
    sender = Sender("S", "ACC1", "S-", dialect, UTC, 60, 0, Notes())
    return translate(parse_message(text.encode()), 2, NOW, sender)


def test_the_page_is_current():
    """`make reference` writes it."""
    assert (ROOT / "docs/reference/fix-fields.md").read_text() == reference_page()


@pytest.mark.parametrize("dialect", DIALECTS.values(), ids=DIALECTS)
def test_the_gateway_does_what_the_page_says(dialect):
    dictionary, seen = dialect.dictionary, set()
    conditional = order_fields.RESTATING | order_fields.OF_THE_INSTRUMENT
    for tag in {field.tag for field in parse_layout(dictionary.tables.messages["D"])} - conditional:
        use = use_of(tag, dictionary)
        seen.add(use)
        if use == "acted on":
            continue
        field = f"{tag}={dictionary.enumerations.get(tag, '1')[0]}\x01"
        outcome = outcome_of(dialect, field)
        if isinstance(outcome, Answer):
            assert use == "refused", tag
            assert f"58={FIX50SP2.field_name(tag)} " in outcome.body
            continue
        memo = wire.read(FullEnterOrder, outcome[0]).memo
        kept = memo == f"F{field}".encode()
        found = "echoed" if echo_text(memo, dialect) == field else "recorded" if kept else "dropped"
        assert found == use, tag
    assert seen == {"acted on", "echoed", "recorded", "refused", "dropped"}


def test_the_rules_know_the_groups_that_an_order_keeps():
    kept = [field for field in order_layout() if field.tag not in order_fields.NOT_KEPT]
    kept += parse_layout("1868(1869 1870)")  # custom tags whose layout is known
    assert {tag: field.tag for field in kept for tag in tags_of(field.members)} == GROUP_OF


def test_a_long_text_is_cut_and_its_order_entered():
    (command,) = outcome_of(DIALECTS["FIX.4.4"], f"58={'x' * 5_000}|")
    assert wire.read(FullEnterOrder, command).memo == b"F58=" + b"x" * 128 + b"\x01"


def test_a_reader_gets_only_the_custom_tags_and_codes_that_it_tolerates():
    """As a drop copy does, whose version and setting may differ from those of the order."""
    memo = b"F526=s|9001=a|9002=b|528=M|453=1|448=X|452=122|77=O|".replace(b"|", b"\x01")

    def echo(version, *custom_tags):
        return echo_text(memo, DIALECTS[version].tolerating(custom_tags)).replace("\x01", "|")

    assert echo("FIX.4.2") == "77=O|"
    assert echo("FIX.4.4") == "526=s|77=O|"
    assert echo("FIX.4.4", 9002) == "526=s|9002=b|528=M|77=O|453=1|448=X|452=122|"
    assert echo("FIX.4.2", "*") == "526=s|9001=a|9002=b|528=M|77=O|453=1|448=X|452=122|"


@pytest.mark.parametrize(
    ("custom_tags", "sent", "copied"),
    [
        ("*", "526=s|9001=a|9002=b|", "526=s|9001=a|9002=b|"),
        ("*", "526=s|9001=a|9002=b|9002=c|", "526=s|"),
        ((9001,), "526=s|9001=a|9002=b|9002=c|", "526=s|9001=a|"),
        ("*", "9001=a|453=2|448=X|448=Y|", "9001=a|453=2|448=X|448=Y|"),
    ],
)
def test_a_drop_copy_gets_no_group_of_custom_tags(custom_tags, sent, copied):
    order = "CLIENT1", "a", 1, "ACC1", "AAPL", 1, 2, 0, 10, 990_000, 0, 10, 0, 0, 1
    event = EventKind.ORDER_ACCEPTED, *order, f"F{sent}".replace("|", "\x01").encode()
    dialect = DIALECTS["FIX.4.4"].tolerating(custom_tags)
    _, body = copied_message(event, 9, "now", dialect, Notes())
    assert body.replace("\x01", "|").endswith(f"|60=now|{copied}797=Y|")


@pytest.mark.parametrize(
    ("sent", "echoed"),
    [
        ("453=0|9001=a|", "9001=a|453=0|"),
        ("453=2|448=X|9001=a|448=Y|", "9001=a|453=2|448=X|448=Y|"),
        ("453=1|448=X|77=O|", "453=1|448=X|77=O|"),
    ],
)
def test_no_custom_tag_follows_a_member_of_a_standard_group(sent, echoed):
    memo = f"F{sent}".replace("|", "\x01").encode()
    assert echo_text(memo, DIALECTS["FIX.4.4"].tolerating("*")).replace("\x01", "|") == echoed


@pytest.mark.usefixtures("both_ways")
@pytest.mark.parametrize("text", ["Größe 5 €".encode().decode("latin-1"), "one\ttwo"])
def test_a_tolerant_session_may_send_any_text(tmp_path, text):
    lines = [
        "set custom_tags *",
        "-> 35=A|34=1|98=0|108=30",
        f"-> 35=D|34=2|58={text}|{ORDER[:-1]}",
    ]
    player = ScriptPlayer(tmp_path)
    assert "|150=0|" in player.play(lines)[-1]
    assert "|150=4|" in player.play([f"-> 35=F|34=3|11=c|41=a|55=AAPL|58={text}"])[-1]


@pytest.mark.usefixtures("both_ways")
def test_a_reload_gives_a_connected_session_its_custom_tags(tmp_path):
    player = ScriptPlayer(tmp_path)
    order = "-> 35=D|34={}|9001=x|" + ORDER.rstrip("|")
    assert "35=3|" in player.play(["-> 35=A|34=1|98=0|108=30", order.format(2)])[-1]
    sessions = {
        name: replace(each, custom_tags=(9001,)) for name, each in player.settings.sessions.items()
    }
    player.order_entry.take_clients(sessions, replace(player.settings, sessions=sessions), [])
    player.settings = player.order_entry.settings
    assert player.play([order.format(3)])[-1].endswith("|9001=x")
