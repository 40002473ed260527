"""QuickFIX/J and QuickFIX/Go load the published dictionary and configuration as they are. They
validate the messages of all FIX stories with them, and trade."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import subprocess
import sys
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import NamedTuple
from zoneinfo import ZoneInfo

import pytest
from fix_quickfix import FixVersion, QuickFix
from support.quickfix_files import write_client_files
from support.stories import read_stories

from bench.peers.jvm import java_line
from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import AUTHORITY
from replicated_exchange.exchange.folders.certificates import MEMBERS, make_certificates
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange
from replicated_exchange.protocols.fix import FixDecoder, check_sum
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_tolerance import ALL, FIRST_USER_DEFINED, is_known

sys.path += [str(Path(__file__).parents[1] / folder) for folder in ("gateway", "gateway/fix")]
import test_fix_other_venues as other_venues
from fix_script import ScriptPlayer

pytestmark = [
    pytest.mark.interop,
    pytest.mark.skipif(
        shutil.which("go") is None, reason="Go is not installed (Debian: apt-get install golang)"
    ),
]

GO_FOLDER = Path(__file__).with_name("quickfix_go")
VERSION_OF = {dictionary.begin_string: name for name, dictionary in VERSIONS.items()}
NAMED_BY = {dictionary.tables.appl_ver_id: name for name, dictionary in VERSIONS.items()}
STARTS_QUICKLY = "-XX:TieredStopAtLevel=1"
TRADE_CAPTURE = ("AD", "AQ", "AE")
run = partial(subprocess.run, stdout=subprocess.PIPE, text=True, check=True, timeout=scaled(300))


class Engine(NamedTuple):
    name: str
    judge: list[str]
    initiator: list[str]
    stock_folder: str
    """The start of the path of its own dictionaries. QuickFIX/J finds them in its jar."""


@pytest.fixture(scope="module")
def engines(tmp_path_factory):
    program = str(tmp_path_factory.mktemp("go") / "quickfix_go")
    run(["go", "build", "-o", program], cwd=GO_FOLDER)
    module = ["go", "list", "-m", "-f", "{{.Dir}}", "github.com/quickfixgo/quickfix"]
    specifications = f"{run(module, cwd=GO_FOLDER).stdout.strip()}/spec/"
    java = [java_line(each, STARTS_QUICKLY) for each in ("DictionaryJudge", "LineInitiator")]
    return (
        Engine("QuickFIX/J", *java, ""),
        Engine("QuickFIX/Go", [program], [program], specifications),
    )


class Sample(NamedTuple):
    story: str
    frame: bytes
    custom_tags: tuple = ()
    """The setting of its session."""
    appl_ver_id: str | None = None
    """The DefaultApplVerID(1137) of its connection."""

    @property
    def version(self):
        latest = VERSION_OF[self.message.begin_string]
        is_fixt = self.message.begin_string == "FIXT.1.1"
        return NAMED_BY.get(self.appl_ver_id, latest) if is_fixt else latest

    @property
    def message(self):
        return FixDecoder().feed(self.frame)[0]


class Recorder(ScriptPlayer):
    """Keeps the bytes of both directions, each with its place in the output."""

    def __init__(self, data_dir):
        super().__init__(data_dir)
        self.from_clients, self.to_clients = [], []
        self.appl_ver_ids = {}

    def send(self, name, data):
        if named := re.search(rb"\x011137=(\d+)\x01", data):
            self.appl_ver_ids[name] = named[1].decode()
        self.from_clients.append((name, data, self.appl_ver_ids.get(name), len(self.output)))
        super().send(name, data)

    def _show(self, name, data):
        self.to_clients.append((name, data, self.appl_ver_ids.get(name)))
        super()._show(name, data)

    def is_accepted(self, name, message, place):
        """Whether the gateway has neither rejected the message nor ended the connection for it."""
        client = "" if name == "1" else name
        rest = "\n".join(self.output[place:])
        answers = re.match(r"(?:\w*(?:<- .*|disconnected)\n?)*", rest)[0]
        if re.search(f"^{client}disconnected", answers, re.MULTILINE) and message.msg_type != "5":
            return False
        connection = re.split(f"^{client}(?:disconnected|drop)", rest, flags=re.MULTILINE)[0]
        refusal = rf"^{client}<- .*35=(?:3\||j\|(?=.*\|380=3\|))(?:.*\|)?45={message.get(34)}\|"
        return not re.search(refusal, connection, re.MULTILINE)

    def samples(self, story):
        """All that the exchange has sent, and all that it has accepted."""
        found = [
            (name, frame, appl_ver_id)
            for name, data, appl_ver_id in self.to_clients
            for frame in frames_in(data)
        ]
        for name, data, appl_ver_id, place in self.from_clients:
            for frame in frames_in(data):
                if self.is_accepted(name, FixDecoder().feed(frame)[0], place):
                    found.append((name, frame, appl_ver_id))
        for name, frame, appl_ver_id in found:
            session = self.settings.sessions.get(f"CLIENT{name[0]}")
            yield Sample(str(story), frame, session.custom_tags if session else (), appl_ver_id)


def frames_in(data):
    """The messages that are not garbled."""
    frames = re.findall(rb"8=FIX.*?\x0110=\d{3}\x01", data, re.DOTALL)
    return [frame for frame in frames if FixDecoder().feed(frame)]


def samples_of(files, folder):
    found = []
    for story in read_stories("gateway/fix", files):
        (folder / story.name).mkdir()
        player = Recorder(folder / story.name)
        player.play(story.given)
        found += player.samples(story)
    return found


def verdicts(engine, samples, folder, *, is_stock=False):
    """An engine's verdict on each sample, under the printed configuration of its session."""
    cases = [(each.custom_tags, each.version) for each in samples]
    lines = {}
    for number, (custom_tags, version) in enumerate(dict.fromkeys(cases)):
        own = folder / engine.name / str(number)
        own.mkdir(parents=True)
        source = own / "exchange.toml"
        setting = f"custom_tags = {json.dumps(custom_tags)}\n"
        source.write_text(f'[[fix_sessions]]\ncomp_id = "DESK"\naccount = "ACC1"\n{setting}')
        path = write_client_files(source, own, "DESK", "--fix-version", version)
        start = engine.stock_folder if is_stock else f"{own}/exchange-"
        path.write_text(path.read_text().replace("Dictionary=exchange-", f"Dictionary={start}"))
        lines[custom_tags, version] = path
    asked = [f"{lines[case]} {one.frame.hex()}\n" for case, one in zip(cases, samples, strict=True)]
    return run(engine.judge, input="".join(asked), cwd=folder).stdout.splitlines()


def complaints(samples, answers):
    return [
        f"{sample.story}: {answer}: {sample.frame.decode('latin-1').replace('\x01', '|')}"
        for sample, answer in zip(samples, answers, strict=True)
        if answer != "ok"
    ]


def framed(begin_string, fields):
    """`fields` are the pairs between BodyLength(9) and CheckSum(10)."""
    rest = "".join(f"{tag}={value}\x01" for tag, value in fields)
    data = f"8={begin_string}\x019={len(rest)}\x01{rest}".encode("latin-1")
    return data + b"10=%03d\x01" % check_sum(data)


def control(begin_string, body):
    text = f"35=8|49=EXCH|56=DESK|34=2|52=20240102-09:30:00.000|{body}"
    return Sample("control", framed(begin_string, (each.split("=") for each in text.split("|"))))


def describable(sample):
    """A session that tolerates all tags accepts some that only its member can describe. An engine
    must know each tag within a group, so those of a list's orders count as listed. The further
    entries of a custom group, and another venue's standard tags in a Logon, are taken out."""
    if ALL not in sample.custom_tags:
        return sample
    message = sample.message
    if message.msg_type == "E":
        listed = {tag for tag in message.tags if tag >= FIRST_USER_DEFINED and not is_known(tag)}
        return sample._replace(custom_tags=(*sample.custom_tags, *sorted(listed)))
    kept = []
    for tag, value in message.fields[2:-1]:
        is_repeated = tag >= FIRST_USER_DEFINED and tag in dict(kept)
        is_foreign = message.msg_type == "A" and tag < FIRST_USER_DEFINED and not is_known(tag)
        if not (is_repeated or is_foreign):
            kept.append((tag, value))
    return sample._replace(frame=framed(message.begin_string, kept))


REPORT = "37=1|11=a|17=10|150=0|39=0|55=AAPL|54=1|38=100|151=100|14=0|6=0"
FAULTS = {
    "37": ("37=1|", ""),
    "54": ("54=1", "54=z"),
    "38": ("38=100", "38=many"),
    "108": ("11=a", "11=a|108=30"),
    "5001": ("11=a", "11=a|5001=x"),
    "382": ("6=0", "6=0|382=2|375=ONE"),
}
"""The tag that a judge must name -> the change of a valid report."""


@pytest.mark.usefixtures("abandoned_stores")
def test_both_engines_validate_every_message_of_the_stories(engines, tmp_path, capsys):
    everything = samples_of("*.txt", tmp_path)
    # An unsupported version has no dictionary, and its clients get only the Logout that says so.
    refused = [each for each in everything if each.message.begin_string not in VERSION_OF]
    assert {each.message.msg_type for each in refused} == {"5"}
    recorded = [each for each in everything if each not in refused]
    samples = [describable(each) for each in recorded]
    assert {each.version for each in samples} == VERSIONS.keys()
    for engine in engines:
        assert complaints(samples, verdicts(engine, samples, tmp_path)) == [], engine.name
    types = {each.message.msg_type for each in samples}
    cut = sum(one.frame != other.frame for one, other in zip(samples, recorded, strict=True))
    with capsys.disabled():
        print(f"\n    Both engines have validated {len(samples):,} messages of {len(types)} types,")
        print(f"    {cut} of them without tags that only their member can describe")


@pytest.mark.usefixtures("abandoned_stores")
def test_both_engines_validate_the_orders_of_other_venues_and_their_reports(
    engines, tmp_path, monkeypatch
):
    monkeypatch.setattr(other_venues, "ScriptPlayer", Recorder)
    samples = []
    for venue in other_venues.VENUES:
        (tmp_path / venue.name).mkdir()
        market = other_venues.Market(tmp_path / venue.name, venue)
        market.send("1", "35=A|98=0|108=30" + "|1137=9" * (venue.begin_string == "FIXT.1.1"))
        for case in venue.cases:
            market.send("1", case.message.replace("|11=b|", f"|11={case.name}|"))
        market.trade_through_the_day()
        samples += market.player.samples(venue.name)
    echoed = {tag for each in samples if each.message.msg_type == "8" for tag in each.message.tags}
    assert echoed >= {1815, 1868, 2376, 8484, 27017}
    for engine in engines:
        assert complaints(samples, verdicts(engine, samples, tmp_path)) == [], engine.name


@pytest.mark.usefixtures("abandoned_stores")
def test_both_engines_validate_trade_capture_with_their_own_dictionaries(engines, tmp_path, capsys):
    """A request with Account(1) is left out: that filter is the exchange's addition."""
    captured = [
        each
        for each in samples_of("trade_capture.txt", tmp_path)
        if each.message.msg_type in TRADE_CAPTURE
        if not (each.message.msg_type == "AD" and each.message.get(1))
    ]
    kinds = {(each.message.begin_string, each.message.msg_type) for each in captured}
    assert kinds >= {(each, kind) for each in ("FIX.4.4", "FIXT.1.1") for kind in TRADE_CAPTURE}
    for engine in engines:
        answers = verdicts(engine, captured, tmp_path, is_stock=True)
        assert complaints(captured, answers) == [], engine.name
    with capsys.disabled():
        print(f"\n    Both engines have validated {len(captured):,} messages of trade capture")


def test_both_engines_reject_wrong_messages_and_accept_the_right_one_beside_them(engines, tmp_path):
    controls, expected = [], []
    for begin_string in VERSION_OF:
        report = REPORT.replace("17=10", "17=10|20=0") if begin_string == "FIX.4.2" else REPORT
        controls += [control(begin_string, report)]
        controls += [control(begin_string, report.replace(*change)) for change in FAULTS.values()]
        expected += ["^ok$", *(rf"\b{tag}\b" for tag in FAULTS)]
    for engine in engines:
        for answer, pattern in zip(verdicts(engine, controls, tmp_path), expected, strict=True):
            assert re.search(pattern, answer), (engine.name, pattern, answer)


class ConfiguredClient(QuickFix):
    """An engine in a folder that has only the files that the exchange has printed."""

    def __init__(self, engine, config, name, version, folder):
        super().__init__(
            FixVersion(VERSIONS[version].begin_string, ()), name, config.addresses.fix[0], folder
        )
        write_client_files(config.source, folder, name, "--fix-version", version)
        self.line = ["env", "-C", str(folder), *engine.initiator, "quickfix.cfg"]

    def command_line(self):
        return self.line


def add_certificates(folder, certificates):
    """As the comments of quickfix.cfg say. Without a setting, QuickFIX/J uses this password."""
    for name, file in (("ca.pem", AUTHORITY), ("client.pem", "a.pem"), ("client.key", "a.key")):
        shutil.copy(certificates / file, folder / name)
    keytool, openssl = re.findall("# QuickFIX/J: (.*)", (folder / "quickfix.cfg").read_text())
    run([*keytool.split(), "-storepass", "changeit", "-noprompt"], cwd=folder)
    run([*openssl.split(), "-passout", "pass:quickfixjpw"], cwd=folder)


@pytest.mark.parametrize(
    ("versions", "is_strict"),
    [(("FIX.4.2", "FIX.5.0SP2"), False), (("FIX.5.0SP2", "FIX.4.4"), True)],
    ids=["a new exchange", "client certificates and a daily reset"],
)
async def test_both_engines_trade_with_the_printed_files(engines, versions, is_strict, tmp_path):
    changes, certificates = {}, tmp_path / "certificates"
    if is_strict:
        make_certificates(certificates, ["a"], for_members=True)
        now = datetime.now(ZoneInfo("Asia/Tokyo"))
        changes = {
            "fix.tls_certificate": f'"{certificates / MEMBERS}.pem"',
            "fix.tls_key": f'"{certificates / MEMBERS}.key"',
            "fix.tls_client_authority": f'"{certificates / AUTHORITY}"',
            "fix.reset_daily": "true",
            "fix.time_zone": '"Asia/Tokyo"',
            "fix.session_start": f'"{now - timedelta(hours=2):%H:%M:%S}"',
            "fix.session_end": f'"{now + timedelta(hours=2):%H:%M:%S}"',
        }
    config = load(write_exchange_folder(tmp_path / "exchange", free_base_port(), changes))
    exchange = LocalExchange(config)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(exchange.stop)
        await exchange.start()
        clients = []
        for side, engine, version in zip("12", engines, versions, strict=True):
            client = ConfiguredClient(engine, config, f"CLIENT{side}", version, tmp_path / side)
            if is_strict:
                add_certificates(tmp_path / side, certificates)
            stack.push_async_callback(client.stop)
            await client.start()
            client.send("D", [(21, "1"), *new_order_single("a", "AAPL", side, 10, "100")])
            clients.append(client)
        for client in clients:
            await client.answer("8", _11="a", _39="2")
            assert [each.get(39) for each in client.heard] == ["0", "2"]
