"""Random FIX messages as real engines send them, and ways to spoil them."""

from __future__ import annotations

from itertools import pairwise
from random import Random

from replicated_exchange.protocols.fix import NS_PER_SECOND, check_sum, format_utc_timestamp
from replicated_exchange.protocols.fix_dictionary import VERSIONS

SYMBOLS = ("AAPL", "MSFT")
ISINS = {"AAPL": "US0378331005", "MSFT": "US5949181045"}
HEADER = {8, 9, 35, 34, 43, 49, 50, 52, 56, 57, 97, 115, 122, 142, 369, 1128}
ODD_VALUES = (
    "", " ", "0", "-0", "00", "0.0", "1", "2", "3", "4", "5", "6", "7", "9", "-1", "-5", "+1", "1.",
    ".5", "-", ".", "1..", "1.5.", "1e3", "100.", "100.0", "100.5", "0100", "100.00001", "99.99990",
    "199999.99", "199999.9901", "200000", "999999999999", "1000000000000", "0000000000100", "65535",
    "65536", "4294967296", "9" * 19, "9" * 20, "1." + "0" * 30, "1." + "0" * 31, "0.0032",
    "-0.0033", "-0.0128", "-0.0129", "-3.2768", "-3.2769", "Y", "N", "y", "NONE", "A", "B", "D",
    "F", "G", "K", "M", "P", "R", "a", "6 G", "6  G", "R P", "USD", "EUR", "CS", "ESXXXX", "EXCH",
    "ACC1", "ACC2", "AAPL", "CLIENT1", "CLIENT2", "FIX.4.2", "FIX.4.4", "a=b", "=", "\x7f", "\xe9",
    "\x00", "a\x01b", "x\x0111=y", "x" * 16, "x" * 17, "x" * 31, "x" * 32, "x" * 64, "x" * 65,
    "x" * 700, "x" * 1_100, "<203>", "<204>", "<206>", "<303>", "<262>", "212123457", "21312.3457",
    "20240102", "[N/A]", "US0378331005", "US5949181045", "DE0005140008", "x" * 128, "x" * 129,
    "20240230", "20240102-09:30:60", "20240102-24:00:00", "20240102-09:60:00", "20240102-09:30:61",
    "20240229-09:30:00", "20230229-09:30:00", "21000229-09:30:00", "20240431-09:30:00",
    "20241301-09:30:00", "20240100-09:30:00", "20240102-09:30:00.", "20240102-09:30:00.1",
    "20240102-09:30:00.1234", "20240102-09:30:00.123456789012", "20240102 09:30:00",
    "20240102-09:30:00.123456789012345", "19700101-00:00:00", "19691231-23:59:59",
    "22611231-23:59:60.999", "22620411-23:47:17", "99991231-23:59:59", "00000101-00:00:00",
)  # fmt: skip
ORDER_TAGS = (
    1, 11, 15, 18, 21, 22, 34, 37, 38, 40, 41, 43, 44, 48, 49, 52, 54, 55, 56, 58, 59, 60, 97, 99,
    100, 110, 111, 115, 122, 126, 211, 354, 355, 432, 453, 1084, 1085, 1086, 1088, 1094, 1102, 1138,
    47, 66, 109, 448, 528, 2362, 2964, 7928, 8000, 8, 9, 10, 35, 9999, 10_000,
    77, 452, 454, 455, 456, 526, 1624, 1815, 20_001, 99_999, 100_000,
)  # fmt: skip
ODD_TAGS = ("", "0", "011", "-1", "1a", "00011", "99999999999")


def frame(fields) -> bytes:
    """A message with the right BodyLength and CheckSum. The first field is BeginString(8)."""
    (_, begin_string), *others = fields
    body = "".join(f"{tag}={value}\x01" for tag, value in others)
    data = f"8={begin_string}\x019={len(body)}\x01{body}".encode("latin-1")
    return data + b"10=%03d\x01" % check_sum(data)


def custom_tags_of(number: int) -> tuple:
    """The setting of the session of client `number`."""
    return () if number % 2 else ("*",)


class RandomClient:
    """One client with the habits of its engine. Messages are lists of (tag, value)."""

    def __init__(self, chance: Random, number: int, version: str) -> None:
        self.chance = chance
        self.comp_id, self.account = f"CLIENT{number}", f"ACC{number}"
        self.dictionary = VERSIONS[version]
        self._orders = []
        self._count = 0
        self._sorts_tags = chance.random() < 0.5  # as QuickFIX does
        self._name_size = chance.choice((1, 12, 36, 64))
        self._more_decimals = chance.choice(("", "", "456", "456789"))
        self._number_format = chance.choice(("{:.2f}", "{:.6f}", "{:g}"))
        self._habits = {habit for habit in range(11) if chance.random() < 0.4}
        self._is_foreign = bool(custom_tags_of(number))

    def message(self, msg_type, body, seq, now_ns):
        head = [(49, self.comp_id), (56, "EXCH"), (34, seq), (52, self._time(now_ns))]
        if 0 in self._habits:
            head += [(50, f"trader{self.chance.randrange(999)}"), (57, "EQ"), (142, "US,NY")]
        if 1 in self._habits:
            head += [(43, "N"), (369, self.chance.randrange(1, 10**6))]
        if self._sorts_tags:
            head.sort()
        return [(8, self.dictionary.begin_string), (35, msg_type), *head, *body]

    def logon(self, seq, now_ns, *more):
        version = [(1137, "9")] if self.dictionary.appl_ver_id else []
        return self.message("A", [(98, 0), (108, 30), *version, *more], seq, now_ns)

    def request(self, seq, now_ns):
        """A valid order, list, replace or cancel; the exchange may still reject it."""
        chance = self.chance
        self._count += 1
        name = f"{self._count}".rjust(self._name_size, "n")
        msg_type = chance.choices("DFGE", (6, 3, 2, 1))[0] if self._orders else "D"
        if msg_type == "E":
            return self.message("E", self._list(name, now_ns), seq, now_ns)
        if msg_type == "D":
            body = self._order(now_ns)
            self._orders = [*self._orders[-30:], body]
        else:
            order = chance.choice(self._orders)
            body = {**order, 41: order[11]}
            if chance.random() < 0.1:
                body[37] = chance.choice(("NONE", chance.randrange(1, 2 * self._count)))
            if msg_type == "F":
                body = {tag: body[tag] for tag in (41, 37, 55, 54, 38) if tag in body}
            else:
                order[11], body[38] = name, self._quantity()
                if self._count % 2:
                    body.pop(59, None)
        body |= {11: name, 60: self._time(now_ns)}
        fields = [*body.items(), *self._usual(msg_type, body[55])]
        if self._is_foreign:
            fields = self._as_for_another_venue(msg_type, fields)
        if self._sorts_tags:
            fields.sort(key=lambda field: field[0])
        return self.message(msg_type, fields + self._parties(msg_type), seq, now_ns)

    def _as_for_another_venue(self, msg_type, fields):
        found = dict(fields)
        left_out = {60, *([54] if msg_type == "F" else []), *([55] if 48 in found else [])}
        if found.keys().isdisjoint((111, 1138, 1084)) and msg_type != "F":
            fields = [*fields, (1138, found[38])]
        more = [(9001, self.chance.randrange(10**6)), (20_001, "desk 4"), (1815, 1)]
        return [field for field in fields if field[0] not in left_out] + more

    def _parties(self, msg_type):
        if 2 in self._habits and 453 in self.dictionary.names:
            party = (448, f"desk{self.chance.randrange(9)}"), (447, "D"), (452, 11)
            fields = [(453, 2), *party, (448, "FIRM"), (447, "D"), (452, 1)]
            return fields + ([(528, "A")] if msg_type != "F" else [])
        if 2 in self._habits and msg_type != "F":
            return [(47, "P"), (109, "client" * (1 + self.chance.randrange(50)))]
        return []

    def _list(self, name, now_ns):
        """A bracket, an OTO or an OCO."""
        chance, quantity = self.chance, self._quantity()
        entry = {54: 1, 38: quantity, 40: 2, 44: self._price()}
        profit = {54: 2, 38: quantity, 40: 2, 44: "100.11"}
        loss = {54: 2, 38: quantity, 40: 3, 99: chance.choice(("99.89", self._price()))}
        if chance.random() < 0.2:
            loss |= {59: 6, 126: self._time(now_ns + chance.randrange(10**11))}
        contingency, orders = chance.choice((
            (2, [entry, profit, loss]), (2, [entry, loss, profit]), (2, [entry, loss]),
            (1, [profit, loss]),
        ))  # fmt: skip
        fields = [(66, name), (394, 3), (1385, contingency), (68, len(orders)), (73, len(orders))]
        symbol = chance.choice(SYMBOLS)
        for number, terms in enumerate(orders, 1):
            order = {11: f"{number}.{name[-60:]}", 67: number, 55: symbol} | terms
            self._orders = [*self._orders[-30:], order]
            fields += [*order.items(), *self._usual("D", symbol), *self._parties("D")]
            del order[67]
        return fields

    def other(self, seq, now_ns):
        """A valid message that is no order, replace or cancel."""
        name = self.chance.choice(self._orders)[11] if self._orders else "none"
        books = [(267, 1), (269, 0), (146, 2), (55, "AAPL"), (55, "MSFT")]
        msg_type, body = self.chance.choice((
            ("0", []),
            ("1", [(112, f"test{seq}")]),
            ("2", [(7, self.chance.randrange(1, seq + 1)), (16, 0)]),
            ("H", [(11, name), (55, "AAPL"), (54, 1)]),
            ("V", [(262, f"books{seq}"), (263, 0), (264, 1), *books]),
        ))  # fmt: skip
        return self.message(msg_type, body, seq, now_ns)

    def _usual(self, msg_type, symbol):
        """Fields that an engine adds to every request."""
        is_order, habits = msg_type != "F", self._habits
        if is_order and (3 in habits or self.dictionary.name == "FIX.4.2"):
            yield 21, 1
        if 4 in habits:
            is_own = self.chance.random() < 0.9
            yield 1, self.account if is_own else f"ACC{self.chance.randrange(2_000)}"
        if 5 in habits:
            yield 58, f"strategy={self.chance.randrange(10**6)} of desk 4"
        if 6 in habits and 9 in habits and symbol in ISINS:
            yield from ((48, ISINS[symbol]), (22, 4))
        elif 6 in habits:
            yield from ((48, symbol), (22, 8), (167, "CS"), (207, "EXCH"))
        if 10 in habits and msg_type in "FG" and 526 in self.dictionary.names:
            yield from ((526, f"second{self.chance.randrange(10**6)}"), (581, 1))
        elif 10 in habits and is_order:
            yield 77, self.chance.choice("OC")
        if 7 in habits and is_order:
            yield from ((15, "USD"), (100, "EXCH"))

    def _order(self, now_ns):
        chance, is_latest = self.chance, bool(self.dictionary.appl_ver_id)
        order = {55: chance.choice(SYMBOLS), 54: chance.choice((1, 1, 2, 5)), 38: self._quantity()}
        order |= {40: 2, 44: self._price()}
        if chance.random() < 0.5:
            order[59] = chance.choice((0, 0, 1, 3, 4))
        offset = f"{chance.randrange(-500, 500) / 100:.2f}"
        shown = chance.randrange(10, 60)
        end = self._time(now_ns + chance.randrange(10**10 if chance.random() < 0.5 else 10**18))
        kinds = [
            {40: 1, 44: None},
            {18: 6},
            {111: shown},
            {111: 0},
            {110: chance.randrange(1, 100)},
            {40: 3, 44: None, 99: self._price()},
            {40: 4, 99: self._price()},
            {40: "P", 18: chance.choice("RPM"), 211: offset},
            {59: 6, 126: end},
            {59: 6, 432: "20240103"},
            {44: self._number_format.format(chance.uniform(1, 300))},  # rejected, mostly
            {44: f"{chance.randrange(120, 900)}"},  # outside the price band
            {55: f"NO{chance.randrange(999)}"},
        ]
        if self.dictionary.name != "FIX.4.2":
            kinds += [{40: "P", 44: None, 18: "a", 211: offset}, {40: "K", 44: None}]
        if is_latest:
            kinds += [
                {1138: shown, 1088: shown},
                {1084: 3, 1085: 20, 1086: 40, 1138: chance.choice((30, None))},
                {40: 3, 44: None, 1102: self._price(), 1100: 4},
            ]
        if chance.random() < 0.4:
            order |= chance.choice(kinds)
        if 8 in self._habits:
            order |= chance.choice(({2362: 7, 2964: 2}, {2362: 7}, {7928: 7, 8000: "D"}))
        return {tag: value for tag, value in order.items() if value is not None}

    def _quantity(self):
        return self._number_format.format(self.chance.randrange(60, 300))

    def _price(self):
        return self._number_format.format(self.chance.randrange(9_990, 10_011) / 100)

    def _time(self, time_ns):
        return format_utc_timestamp(time_ns) + self._more_decimals


def mutated(chance: Random, fields, dictionary, now_ns):
    """The message with a field changed, added, removed, repeated or moved."""
    fields = list(fields)
    at = chance.randrange(len(fields))
    tag, value = fields[at]
    other = chance.choice(ORDER_TAGS if chance.random() < 0.7 else sorted(dictionary.names))
    listed = dictionary.enumerations.get(other, ODD_VALUES)
    how = chance.randrange(10)
    if how < 3:
        fields[at] = tag, chance.choice(dictionary.enumerations.get(tag, ()) * 9 + ODD_VALUES)
    elif how == 3:
        text = str(value)
        place = chance.randrange(len(text) + 1)
        rest = text[place + chance.randrange(2) :]
        fields[at] = tag, text[:place] + chance.choice(("", *"0159.-: =a")) + rest
    elif how < 6:
        fields.insert(3 if other in HEADER else len(fields), (other, chance.choice(listed)))
    elif how == 6 and at:
        del fields[at]
    elif how == 7 and at:
        moved = fields[at] if chance.random() < 0.5 else fields.pop(at)
        fields.insert(chance.randrange(1, len(fields) + 1), moved)
    elif how == 8:
        fields[at] = chance.choice((other, *ODD_TAGS)), value
    else:
        fields = _with_odd_header(chance, fields, now_ns)
    return fields


def _with_odd_header(chance, fields, now_ns):
    limit_ns = chance.choice((-120, 120)) * NS_PER_SECOND + chance.randrange(-1, 2)
    seconds, ns = divmod(now_ns + limit_ns, NS_PER_SECOND)
    at_the_limit = f"{format_utc_timestamp(seconds * NS_PER_SECOND)[:-3]}{ns:09d}"
    earlier = format_utc_timestamp(now_ns - chance.choice((1, 100)) * NS_PER_SECOND)
    changes = chance.choice((
        {52: at_the_limit}, {43: "Y", 122: earlier}, {97: "Y"}, {122: earlier},
    ))  # fmt: skip
    kept = [field for field in fields if field[0] not in changes]
    return [*kept[:2], *changes.items(), *kept[2:]]


def damaged(chance: Random, data: bytes) -> bytes:
    """The bytes with some of them changed, added or removed."""
    at = chance.randrange(len(data))
    byte = bytes([chance.choice((0, 1, 48, 57, 61, 0x90, 0xA0, 0xC4, 0xDC, chance.randrange(256)))])
    return chance.choice((
        data[:at] + byte + data[at + 1 :],
        data[:at] + bytes([data[at] ^ 1 << chance.randrange(8)]) + data[at + 1 :],
        data[:at] + byte + data[at:],
        data[:at] + data[at + chance.randrange(1, 9) :],
        data[:at],
        data[at:],
    ))  # fmt: skip


def cut(chance: Random, data: bytes) -> list[bytes]:
    """The bytes as a socket may deliver them."""
    count = chance.choice((0, 0, 1, 3, len(data) // 20))
    ends = sorted({0, len(data), *(chance.randrange(len(data) + 1) for _ in range(count))})
    return [data[start:stop] for start, stop in pairwise(ends)]
