"""Sends each field of each FIX request with values from the edges of its type.

The dictionary of a version gives the fields. An example that the exchange accepts supplies the rest
of the message, so that the value is not hidden behind another fault. The fields of the examples get
all edges, and the others a few that the seed draws.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from itertools import count

from replicated_exchange.cluster.machine import system
from replicated_exchange.protocols.fix import (
    DATA_FIELD_OF_LENGTH,
    FixDecoder,
    check_sum,
    format_utc_timestamp,
)

_WHOLE = ["0", "-1", "1", "007", *map(str, (2**31, 2**32, 2**63 - 1, 2**63, 2**64, -(2**63) - 1))]
_WHOLE += ["9" * 4_400]  # int() refuses more than 4,300 digits
_DECIMAL = [*_WHOLE, "0.0001", "-0.0001", "0.00001", ".5", "5.", "199999.99", "9" * 12, "1e9"]
_DATES = ["00000000", "00010101", "16770921", "19691231", "19700101", "22620412", "99991231"]
_TIMES = ["00:00:00", "23:59:60", "23:59:59.999999999"]
_TEXT = [" ", "0", "%s{0}", "'\"<>\\", "x" * 16, "x" * 64, "x" * 65, "x" * 4_400, "<001>"]
_ANY = ["", "\x00", "\xff\xb2"]
_BY_TYPE = {
    **dict.fromkeys(("INT", "LENGTH", "SEQNUM", "NUMINGROUP", "DAYOFMONTH"), _WHOLE),
    **dict.fromkeys(("PRICE", "PRICEOFFSET", "QTY", "AMT", "FLOAT", "PERCENTAGE"), _DECIMAL),
    **dict.fromkeys(("LOCALMKTDATE", "UTCDATEONLY", "MONTHYEAR"), (*_DATES, "20270229")),
    **dict.fromkeys(("UTCTIMEONLY", "TZTIMEONLY"), _TIMES),
    "UTCTIMESTAMP": [f"{date}-{time}" for date in _DATES for time in _TIMES[::2]],
    "BOOLEAN": ["Y", "N"],
    "CHAR": ["0", "Z", "~"],
}
_USUAL = {"BOOLEAN": "N", "CURRENCY": "USD", "UTCTIMESTAMP": "{now}", "LOCALMKTDATE": "{today}"}
_ORDER = "55={symbol}|54=1|38=10|60={now}"
_TERMS = (
    "40=2|44=99.00|59=0|1={account}|21=1|110=1|97=N",
    "40=2|44=99.00|59=6|126=20990101-00:00:00",
    "40=2|44=99.00|59=6|432=20990101",
    "40=2|44=99.00|111=5",
    "40=2|44=99.00|1138=5|1084=3|1085=4|1086=6",
    "40=2|44=99.00|2362=7|2964=1",
    "40=2|44=99.00|43=Y|122={now}",
    "40=2|44=99.00|453=1|448=DESK|447=D|452=3|528=A",
    "40=4|44=101.00|99=101.00",
    "40=3|18=a|211=0.50",
    "40=P|18=R|211=-0.05|44=99.00",
)
EXAMPLES = {
    "D": [f"11={{id}}|{_ORDER}|{each}" for each in _TERMS],
    "G": [f"11={{id}}|41={{open}}|{_ORDER}|{each}" for each in _TERMS[:4]],
    "F": [f"11={{id}}|41={{open}}|37=NONE|{_ORDER}"],
    "H": ["11={open}|55={symbol}|54=1|790=s"],
    "E": [
        "66={id}|394=3|1385=2|68=2|73=2|11={id}a|67=1|55={symbol}|54=1|38=10|40=2|44=99.00"
        "|11={id}b|67=2|55={symbol}|54=2|38=10|40=2|44=105.00"
    ],
    "K": ["66={id}"],
    "M": ["66={id}"],
    "J": [
        "70={id}|71=0|626=2|857=1|73=1|11={id}|54=1|55={symbol}|53=10|6=99.00|75={today}"
        "|78=1|79=ACC3|80=10"
    ],
    "q": ["11={id}|530=1|55={symbol}|54=1"],
    "AF": ["584={id}|585=1|55={symbol}|54=1"],
    "V": [f"262={{id}}|263={each}|264=5|265=1|267=1|269=0|146=1|55={{symbol}}" for each in "01"],
    "x": ["320={id}|559=0|55={symbol}|263=0"],
    "c": ["320={id}|321=3|55={symbol}"],
    "e": ["324={id}|55={symbol}|263=0"],
    "g": ["335={id}|263=0"],
    "AN": ["710={id}|724=0|1={account}|581=1|715={today}|55={symbol}"],
    "BB": ["909={id}|1={account}"],
    "j": ["45=1|372=8|380=0|58=no"],
    "3": ["45=1|371=55|58=no"],
    "0": ["112=RECEIPT-1"],
    "1": ["112={id}"],
    "2": ["7=1|16=1"],
    "4": ["123=Y|36=9", "36=9"],
    "5": ["58=bye"],
    "A": ["98=0|108=30|141=Y|1137=9|383=4096|789=1|553=u|554=p|8013=N|34=1|52={now}"],
}
_FRAMING = {8, 9, 10, 34, 35, 49, 52, 56, *DATA_FIELD_OF_LENGTH, *DATA_FIELD_OF_LENGTH.values()}
"""A wrong value in one of these, or in a message of the session layer, may end the session."""
_TOGETHER = 50


class EdgeSession:
    """A client that logs on again, with new numbers, whenever its session is disturbed."""

    def __init__(self, address, comp_id, dictionary, account="ACC1", symbol="AAPL"):
        self.sent, self.received = 0, Counter()
        self._address, self._comp_id, self._dictionary = address, comp_id, dictionary
        self._values = {"account": account, "symbol": symbol, "open": ""}
        self._names = (f"{dictionary.name[-1]}{number}" for number in count())
        self._writer = None

    async def send_all(self, chance, draws, msg_types=EXAMPLES):
        for msg_type in filter(self._dictionary.supports, msg_types):
            harmless = []
            for example, tag, value in self._cases(msg_type, chance, draws):
                if tag in _FRAMING or msg_type in ("2", "4", "5", "A"):
                    await self._disturb(msg_type, example, tag, value)
                else:
                    harmless.append((example, tag, value))
            await self._connect()
            for start in range(0, len(harmless), _TOGETHER):
                for case in (cases := harmless[start : start + _TOGETHER]):
                    self._send(msg_type, *case)
                assert await self._is_in_step(120), f"35={msg_type} has ended the session: {cases}"
            self._close()

    def _cases(self, msg_type, chance, draws):
        examples = [self._example(msg_type, text) for text in EXAMPLES[msg_type]]
        seen = set()
        for example in examples:
            for tag in dict(each for each in example if each not in seen):
                yield from ((example, tag, value) for value in self._edges(tag))
            seen.update(example)
        for tag in self._dictionary._rules[msg_type].fields:
            for value in chance.choices(self._edges(tag), k=draws):
                yield chance.choice(examples), tag, value

    def _edges(self, tag):
        listed = self._dictionary.enumerations.get(tag, ())
        return [*listed, *_BY_TYPE.get(self._dictionary.types[tag], _TEXT), *_ANY]

    def _usual(self, tag):
        listed = self._dictionary.enumerations.get(tag)
        return listed[0] if listed else _USUAL.get(self._dictionary.types[tag], "1")

    def _example(self, msg_type, text):
        """Those fields of a text that the version has, and the other required ones."""
        rules, pairs = self._dictionary._rules[msg_type], (e.split("=") for e in text.split("|"))
        fields = [(int(tag), value) for tag, value in pairs if int(tag) in rules.fields]
        missing = [tag for tag in rules.required if tag not in {*_FRAMING, *dict(fields)}]
        return fields + [(tag, self._usual(tag)) for tag in missing]

    def _put(self, rules, fields, tag, value):
        """Set a field. A member of a repeating group goes into its place in the first entry."""
        tags = [each for each, _ in fields]
        if tag in tags:
            fields[tags.index(tag)] = tag, value
            return
        counter = next((one for one, group in rules.groups.items() if tag in group.order), None)
        if counter is None or tag in rules.top_level:
            fields.append((tag, value))
            return
        group = rules.groups[counter]
        if counter not in tags:
            self._put(rules, fields, counter, "1")
            for member in (group.first_tag, *group.required):
                self._put(rules, fields, member, self._usual(member))
            self._put(rules, fields, tag, value)
            return
        place, rank = tags.index(counter) + 1, -1
        while place < len(tags) and rank < group.order.get(tags[place], -1) < group.order[tag]:
            place, rank = place + 1, group.order[tags[place]]
        fields.insert(place, (tag, value))

    def _send(self, msg_type, example, tag=None, value=None):
        if any(text == "{open}" for _, text in example):
            self._send("D", self._example("D", f"11={{id}}|{_ORDER}|40=2|44=98.00"))
            self._values["open"] = self._values["id"]
        rules, now = self._dictionary._rules[msg_type], format_utc_timestamp(system.time_ns())
        self._values |= {"id": next(self._names), "now": now, "today": now[:8], "edge": value}
        header = {35: msg_type, 49: self._comp_id, 56: "EXCH", 34: str(next(self._seqs)), 52: now}
        fields = [*header.items(), *(each for each in example if each[0] not in header)]
        if tag is not None:
            self._put(rules, fields, tag, "{edge}")
        fields.sort(key=lambda field: rules.fields[field[0]][0])  # header, body, trailer
        body = "".join(f"{t}={text}\x01" for t, text in fields if t not in (8, 9, 10))
        body = body.format(**self._values)
        frame = {8: self._dictionary.begin_string, 9: len(body), tag: value}
        data = f"8={frame[8]}\x019={frame[9]}\x01{body}".encode("latin-1")
        self._writer.write(data + f"10={frame.get(10, f'{check_sum(data):03}')}\x01".encode())
        self.sent += 1

    async def _disturb(self, msg_type, *case):
        if msg_type == "A":
            await self._open()
        else:
            await self._connect()
        self._send(msg_type, *case)
        if not await self._is_in_step(0.2):
            self._close()

    async def _open(self):
        self._close()
        self._reader, self._writer = await asyncio.open_connection(*self._address)
        self._seqs, self._decoder = count(1), FixDecoder(1 << 20)

    async def _connect(self):
        """The gateway may not have seen the end of the last connection, or may have no leader."""
        async with asyncio.timeout(120):
            while self._writer is None:
                await self._open()
                self._send("A", self._example("A", "98=0|108=30|141=Y|1137=9"))
                if not await self._is_in_step(30):
                    self._close()
                    await asyncio.sleep(0.05)

    def _close(self):
        if self._writer is not None:
            self._writer.close()
        self._writer = None

    async def _is_in_step(self, timeout_s):
        """Whether a TestRequest behind the messages is answered."""
        self._send("1", [(112, "{id}")])
        with suppress(TimeoutError, ConnectionError):
            async with asyncio.timeout(timeout_s):
                while data := await self._reader.read(1 << 16):
                    messages = list(self._decoder.feed(data))
                    self.received.update(each.msg_type + (each.get(150) or "") for each in messages)
                    if any(each.msg_type in ("2", "5") for each in messages):
                        break
                    if any(each.get(112) == self._values["id"] for each in messages):
                        return True
        return False
