"""Clients that were written for three real venues: each message trades, or names what we lack.

The messages follow these specifications, with our symbols, accounts and CompIDs:

* Investors Exchange FIX Specification, version 2.91 of 2022-11-18 (FIX.4.2)
* Deutsche Börse T7 FIX LF Interface, Cash Message Reference, release 14.1 (Xetra, FIX.4.4)
* London Stock Exchange MIT 202, FIX Trading Gateway, issue 21.1 (FIX.5.0SP2)

Each message has the fields that its venue requires, in the order of the venue's table.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

import pytest
from fix_script import ScriptPlayer

NOW = "60=20240102-09:30:00.000"
ISIN = "US0378331005"


class Case(NamedTuple):
    name: str
    message: str
    lacks: str = ""
    """What the refusal must name, if the exchange has no such instruction or code."""


class Venue(NamedTuple):
    name: str
    begin_string: str
    logon: str
    cases: list[Case]
    """The first is the resting order `a`, to which the replaces and cancels refer."""


IEX = Venue("iex", "FIX.4.2", "98=0|108=30", [
    Case("limit", f"35=D|11=a|21=1|38=200|40=2|44=100.00|47=A|54=1|55=AAPL|59=0|{NOW}|1=ACC1"),
    # The code i is IEX's own, for "do not route". The standard gives it to imbalance-only orders.
    Case("iex_only", f"35=D|11=b|18=i|21=1|38=200|40=2|44=100.00|47=A|54=1|55=AAPL|59=0|{NOW}",
         lacks="ExecInst(18)"),
    Case("market", f"35=D|11=b|38=100|40=1|47=P|54=1|55=AAPL|59=3|{NOW}"),
    Case("short", f"35=D|11=b|21=1|38=100|40=2|44=100.00|47=A|54=5|55=AAPL|59=0|{NOW}|114=N"),
    Case("short_exempt",
         f"35=D|11=b|21=1|38=100|40=2|44=100.00|47=P|54=6|55=AAPL|59=0|{NOW}|114=N"),
    Case("sweep", f"35=D|11=b|18=f|21=1|38=100|40=2|44=101.00|47=P|54=1|55=AAPL|59=3|{NOW}",
         lacks="no other venue"),
    Case("reserve",
         f"35=D|11=b|21=1|38=900|40=2|44=100.00|47=A|54=1|55=AAPL|59=0|{NOW}|111=200|8484=INV7"),
    Case("midpoint_peg",
         f"35=D|11=b|18=M|21=1|38=300|40=P|44=100.50|47=A|54=1|55=AAPL|59=0|{NOW}|110=100|9500=C"),
    Case("anti_internalization",
         f"35=D|11=b|21=1|38=100|40=2|44=100.00|47=P|54=2|55=AAPL|59=0|{NOW}|7928=A1N",
         lacks="(7928)"),  # IEX packs a group and a mode into the field
    Case("at_the_close", f"35=D|11=b|21=1|38=100|40=1|47=A|54=1|55=AAPL|59=7|{NOW}"),
    Case("discretionary_peg", f"35=D|11=b|18=d|21=1|38=100|40=P|47=A|54=1|55=AAPL|59=0|{NOW}",
         lacks="ExecInst(18)"),
    Case("extended_hours", f"35=D|11=b|21=1|38=100|40=2|44=100.00|47=A|54=1|55=AAPL|59=5|{NOW}",
         lacks="TimeInForce(59)"),
    Case("replace",
         f"35=G|11=b|21=1|38=100|40=2|41=a|47=A|54=1|55=AAPL|59=0|{NOW}|44=100.01"),
    Case("cancel", f"35=F|11=b|38=200|41=a|54=1|55=AAPL|{NOW}"),
])  # fmt: skip

_TRADER = "448=4711|447=D|452=36"
_T7_PARTIES = f"453=3|{_TRADER}|448=1001|447=P|452=3|448=2002|447=P|452=12|2376=24"
_BY_ISIN = f"55=[N/A]|454=1|455={ISIN}|456=4"
_T7 = f"{_T7_PARTIES}|{_BY_ISIN}"
_CHECKS = "1868=3|1869=1|1870=0|1869=2|1870=0|1869=3|1870=0"
XETRA = Venue("xetra", "FIX.4.4", "98=0|108=30|554=secret|1603=OMS|1604=7.1|1408=14.1|1685=0", [
    Case("limit", f"35=D|{_T7}|{_CHECKS}|11=a|15=USD|38=200|40=2|44=100.00|54=1|59=0|1815=1"),
    Case("market", f"35=D|{_T7}|{_CHECKS}|11=b|15=USD|38=100|40=1|54=2|59=3|1724=5|1815=1"),
    Case("book_or_cancel",
         f"35=D|{_T7}|2593=1|2594=2|2595=Y|{_CHECKS}|11=b|15=USD|18=6|38=100|40=2|44=100.00|54=2"
         "|25007=DESK4|1815=6"),
    Case("iceberg",
         f"35=D|{_T7}|1138=100|1084=1|{_CHECKS}|11=b|15=USD|38=900|40=2|44=100.00|54=1|1815=5"),
    Case("stop", f"35=D|{_T7}|{_CHECKS}|11=b|15=USD|38=100|40=3|54=2|59=1|99=99.00|1815=1"),
    Case("good_till_date",
         f"35=D|{_T7}|{_CHECKS}|11=b|15=USD|38=100|40=2|44=100.00|54=1|59=6|432=20240105|1815=1"),
    Case("self_match_prevention",
         f"35=D|{_T7}|1624=1|1625=2|28744=77|{_CHECKS}|11=b|15=USD|38=100|40=2|44=100.00|54=1"
         "|1815=5|31625=1", lacks="1624"),
    Case("any_auction_only",
         f"35=D|{_T7}|386=1|336=1|625=8|{_CHECKS}|11=b|15=USD|38=100|40=2|44=100.00|54=1|1815=1",
         lacks="386"),
    Case("replace", f"35=G|{_T7}|{_CHECKS}|11=b|15=USD|38=100|40=2|41=a|44=100.01|54=1|1815=1"),
    Case("cancel", f"35=F|453=1|{_TRADER}|{_BY_ISIN}|15=USD|11=b|41=a"),
])  # fmt: skip

_GROUP = "448=TG1|447=D|452=76"
_LSE = (
    f"453=4|{_GROUP}|448=1001|447=P|452=3|2376=23|448=0|447=P|452=122"
    "|448=2002|447=P|452=12|2376=22|48=AAPL|22=8"
)
_AGENCY = f"581=1|528=A|{NOW}"
LSE = Venue("lse", "FIXT.1.1", "98=0|108=30|554=secret|1137=9", [
    Case("limit",
         f"35=D|1128=9|11=a|{_LSE}|40=2|59=0|54=1|38=200|1138=200|44=100.00|{_AGENCY}|526=P7"
         "|583=BASKET1"),
    Case("market", f"35=D|11=b|{_LSE}|40=1|59=3|54=2|38=100|1138=100|{_AGENCY}|1724=5"),
    Case("iceberg",
         f"35=D|11=b|{_LSE}|40=2|1091=Y|54=1|38=900|1138=100|44=100.00|581=3|528=P|{NOW}|27017=7"),
    Case("hidden", f"35=D|11=b|{_LSE}|40=2|54=2|38=500|1138=0|1084=4|44=100.00|{_AGENCY}"),
    Case("stop_limit",
         f"35=D|11=b|{_LSE}|40=4|54=2|38=100|1138=100|44=99.00|99=99.00|{_AGENCY}"),
    Case("good_till_time",
         f"35=D|11=b|{_LSE}|40=2|59=6|126=20240102-16:00:00|54=1|38=100|1138=100|44=100.00"
         f"|{_AGENCY}|2593=1|2594=4|2595=Y|27010=0|522=1"),
    Case("at_the_close", f"35=D|11=b|{_LSE}|40=1|59=7|54=1|38=100|1138=100|{_AGENCY}"),
    Case("named", f"35=D|11=b|{_LSE}|40=2|1091=N|54=1|38=100|1138=100|44=100.00|{_AGENCY}"),
    Case("good_for_auction", f"35=D|11=b|{_LSE}|40=2|59=9|54=1|38=100|1138=100|44=100.00|{_AGENCY}",
         lacks="TimeInForce(59)"),
    Case("replace",
         f"35=G|11=b|41=a|453=1|{_GROUP}|48=AAPL|22=8|40=2|54=1|38=100|1138=100|44=100.01|{NOW}"),
    Case("cancel", f"35=F|11=b|41=a|48=AAPL|22=8|453=1|{_GROUP}|54=1|{NOW}"),
])  # fmt: skip

VENUES = (IEX, XETRA, LSE)


class Market:
    """CLIENT1 is the venue's client. CLIENT2 quotes 99.00 to 101.00 and takes what CLIENT1 adds."""

    def __init__(self, folder, venue):
        self.player = player = ScriptPlayer(folder)
        self.venue = venue
        self.last_seq = {"1": 0, "2": 0}
        sessions = player.settings.sessions
        tolerant = {"CLIENT1": replace(sessions["CLIENT1"], custom_tags=("*",))}
        player.settings = replace(player.settings, sessions={**sessions, **tolerant})
        player.play([f"isin AAPL {ISIN}"])
        self.send("2", "35=A|98=0|108=30")
        self.other_side(side=1, price="99.00", time_in_force=0)
        self.other_side(side=2, price="101.00", time_in_force=0)

    def send(self, client, message):
        """The messages that CLIENT1 gets in consequence."""
        self.last_seq[client] += 1
        version = self.venue.begin_string if client == "1" else "FIX.4.4"
        return self.play(f"{client}-> 8={version}|34={self.last_seq[client]}|{message}")

    def play(self, line):
        start = len(self.player.output)
        lines = self.player.play([line])[start:]
        return [
            dict(field.split("=", 1) for field in line.removeprefix("<- ").split("|"))
            for line in lines
            if line.startswith("<- ")
        ]

    def other_side(self, side, price, time_in_force, quantity=5_000):
        order = f"11=o{self.last_seq['2']}|55=AAPL|54={side}|38={quantity}|40=2|44={price}"
        return self.send("2", f"35=D|{order}|59={time_in_force}|{NOW}")

    def trade_through_the_day(self):
        """Trade at both quotes, and hold the closing auction."""
        reports = self.other_side(side=2, price="99.00", time_in_force=3, quantity=1_000)
        reports += self.other_side(side=1, price="101.00", time_in_force=3, quantity=1_000)
        return reports + self.play("state CLOSING_AUCTION") + self.play("state CLOSED")


@pytest.mark.parametrize("venue", VENUES, ids=lambda venue: venue.name)
def test_the_logon_of_another_venue_is_accepted(venue, tmp_path):
    answers = Market(tmp_path, venue).send("1", f"35=A|{venue.logon}")
    assert [answer["35"] for answer in answers] == ["A"], answers


@pytest.mark.usefixtures("both_ways")
@pytest.mark.parametrize(
    ("venue", "case"),
    [
        pytest.param(each, case, id=f"{each.name}-{case.name}")
        for each in VENUES
        for case in each.cases
    ],
)
def test_a_message_of_another_venue_trades_or_names_what_is_lacking(venue, case, tmp_path):
    market = Market(tmp_path, venue)
    market.send("1", "35=A|98=0|108=30" + "|1137=9" * (venue is LSE))
    if not case.message.startswith("35=D"):
        market.send("1", venue.cases[0].message)
    answer, *reports = market.send("1", case.message)
    if case.lacks:
        assert answer["35"] == "3" or answer.get("150") == "8", answer
        assert case.lacks in answer["58"]
    elif case.name == "cancel":
        assert (answer.get("150"), answer.get("41")) == ("4", "a"), answer
    else:
        assert answer.get("150") == ("5" if case.name == "replace" else "0"), answer
        reports += market.trade_through_the_day()
        assert any(int(report.get("32", 0)) for report in reports), reports
