"""One command adds a CompID or an instrument, and the containers' view of exchange.toml."""

from __future__ import annotations

import asyncio
import shutil
import ssl
from dataclasses import replace

import pytest
from support.drop_copy_reader import Reader
from support.embedded import embedded_exchange, new_embedded_exchange, started, verb
from support.new_members import reports_of_a_trade
from support.spare_lab import spare_lab

from replicated_exchange.clients.fix_client import FixClient, FixClientError, new_order_single
from replicated_exchange.exchange.config import added_sessions, location
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.machine import volumes
from replicated_exchange.exchange.machine.processes import pid_file
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription

MORE = """
[[drop_copy_sessions]]
comp_id = "RISK1"
sessions = ["*"]
"""
LISTING = "instruments", "add", "NEWCO", "--reference-price", "25.00", "--open"


async def log_on(exchange, comp_id, **options):
    address = exchange.config.addresses.fix[0]
    client = FixClient(address, comp_id, lambda *_: None, reconnect=False, **options)
    await client.start(3)
    await client.stop()


@pytest.mark.embedded
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "with roles"])
async def test_an_own_comp_id_trades_an_own_symbol_at_once(tmp_path, tls):
    async with embedded_exchange(tmp_path, tls=tls, more=MORE, with_pages=True) as exchange:
        reader, subscriber = Reader(exchange), FixSubscriber("MD1")
        await reader.client.start()
        await subscriber.log_on(exchange.config.addresses.fix_market_data[0])
        assert await exchange.output("sessions", "add", "MEMBER77") == (
            "MEMBER77 trades for the new house account MEMBER77\n"
            f"log on at port {exchange.config.addresses.fix[0].port} with SenderCompID MEMBER77 "
            "and TargetCompID EXCH\n"
        )
        assert await exchange.output(*LISTING) == "NEWCO is listed, and open for trading\n"
        subscriber.send(subscription("new", ["NEWCO"]))
        await subscriber.hears("35=W|55=NEWCO")
        reports = await reports_of_a_trade(exchange)
        assert sorted(reports) == [("0", "0"), ("0", "0"), ("F", "2"), ("F", "2")]
        await subscriber.hears("35=X|55=NEWCO|269=2")
        await exchange.until(lambda: len(reader.told("MEMBER77")) == 4, "the desk has the copies")
        await reader.client.stop()
        assert "already has everything" in await exchange.output("config", "apply")
        assert (await exchange.verb("sessions", "add", "MEMBER77"))["is_new_account"] is False


@pytest.mark.embedded
async def test_it_outlasts_a_restore_without_the_old_folders(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await exchange.verb("sessions", "add", "BANZAI", "--account", "ACC5")
        await exchange.verb("backup", tmp_path / "backup")
        await exchange.verb("recovery", "verify", tmp_path / "backup")
    config = "--config", exchange.config.source
    for words in ((), ("--process", "added-sessions")):
        shutil.rmtree(tmp_path / "x/added")
        if not words:
            shutil.rmtree(exchange.config.data_dir)
        done = verb("restore", tmp_path / "backup", "--yes", *words, *config)
        assert (done.returncode, "put back: BANZAI" in done.stdout + done.stderr) == (0, True), done
    exchange = type(exchange)(exchange.config.reloaded())
    async with started(exchange):
        await log_on(exchange, "BANZAI", reset_numbers=True)


@pytest.mark.embedded
async def test_a_spare_takes_over_with_an_added_session(tmp_path):
    async with spare_lab(tmp_path, tls=True) as lab:
        assert "copy" not in await lab.exchange.output("sessions", "add", "BANZAI")
        member = await lab.member("BANZAI")
        await lab.answered(member, member.order("1"))
        await lab.lose_machine()
        await member.client.wait_logged_on()
        member.order("2")
        await lab.check_member(member)


@pytest.mark.embedded
async def test_among_sessions_with_passwords_it_gets_one(tmp_path):
    exchange = new_embedded_exchange(tmp_path, tls=True, for_members=True)
    async with started(exchange):
        text = exchange.config.source.read_text()
        password = (await exchange.verb("sessions", "add", "BANZAI"))["password"]
        tls = ssl.create_default_context(cafile=exchange.config.tls.authority)
        with pytest.raises((FixClientError, TimeoutError)):
            await log_on(exchange, "BANZAI", tls=tls)
        await log_on(exchange, "BANZAI", tls=tls, password=password)
        assert password not in (tmp_path / added_sessions.NAME).read_text()
        assert exchange.config.source.read_text() == text


@pytest.mark.embedded
async def test_wrong_names_change_nothing_and_a_session_can_be_removed(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        for words, code, text in (
            (("add", "CLIENT1"), 1, "of account ACC1: choose another name"),
            (("add", "OUCH1", "--account", "ACC1"), 1, "choose another name"),
            (("add", "client1"), 2, "has the same name"),
            (("add", "A\tB"), 2, "comp_id"),
            (("add", ""), 2, "empty"),
            (("add", "A_NAME_OF_17_SIGNS"), 2, "--account"),
            (("add", "NEW", "--account", "ACC1", "--firm", "OTHER"), 1, "leave out --firm"),
            (("remove", "CLIENT1", "--yes"), 1, "is in exchange.toml"),
            (("remove", "NEW", "--yes"), 1, "no session NEW was added"),
        ):
            assert text in await exchange.refusal("sessions", *words, code=code)
        assert not (tmp_path / "added").exists()

        await exchange.verb("accounts", "add", "CASH", "--firm=F9", "--max-order-value=500.25")
        await exchange.verb("sessions", "add", "NEW", "--account", "CASH")
        assert "already has everything" in await exchange.output("config", "apply")
        await log_on(exchange, "NEW")
        await exchange.verb("sessions", "remove", "NEW", "--yes")
        assert "already has everything" in await exchange.output("config", "apply")
        with pytest.raises((FixClientError, TimeoutError)):
            await log_on(exchange, "NEW", reset_numbers=True)


@pytest.mark.embedded
async def test_with_two_operators_it_waits_for_the_approval(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        await exchange.verb("cluster", "access", "add", "ann")
        await exchange.verb("compliance", "approvals", "require", "2")
        waits = await exchange.command("sessions", "add", "BANZAI")
        assert "then type this command again" in waits.stdout + waits.stderr
        with pytest.raises((FixClientError, TimeoutError)):
            await log_on(exchange, "BANZAI")


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("old", "new", "text"),
    [(b"BANZAI", b"BANZAY", "is damaged"), (b"ADDED 1", b"ADDED 2", "later")],
)
async def test_an_unusable_file_stops_no_process_and_removes_no_session(tmp_path, old, new, text):
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.verb("sessions", "add", "BANZAI")
        path = tmp_path / added_sessions.NAME
        path.write_bytes(path.read_bytes().replace(old, new))
        config = exchange.config.reloaded()
        assert "CLIENT1" in config.sessions
        assert text in config.file_warnings[-1]
        assert text in await exchange.refusal("config", "apply", "--yes", code=2)


def test_a_table_in_the_file_replaces_an_added_session(tmp_path):
    added = added_sessions.Added((), ({"comp_id": "BANZAI", "account": "ACC1"},))
    source = tmp_path / "exchange.toml"
    source.write_text("base_port = 0")
    source.chmod(0o640)
    added_sessions.write(source, added)
    assert (tmp_path / added_sessions.NAME).stat().st_mode == source.stat().st_mode
    assert {"CLIENT1", "BANZAI"} <= load(source).sessions.keys()
    source.write_text('[[fix_sessions]]\ncomp_id = "BANZAI"\naccount = "ACC1"\npassword = "x"\n')
    assert [each.password for each in load(source).fix_sessions] == ["x"]


def test_a_container_reads_the_present_file_of_the_host(tmp_path, monkeypatch):
    mounted, link, present = (tmp_path / name for name in ("exchange.toml", "link", "host.toml"))
    mounted.write_text("base_port = 1")
    present.write_text("base_port = 2")
    monkeypatch.setattr(location, "MOUNTED_FILE", mounted)
    monkeypatch.setattr(location, "PRESENT_FILE", link)
    link.symlink_to(present)
    assert load(mounted).base_port == 1, "only the image has such a link"
    monkeypatch.setenv(location.IN_IMAGE, "1")
    assert (load(mounted).base_port, load(mounted).data_dir) == (2, tmp_path / "data")
    present.unlink()
    with pytest.raises(ConfigError):
        load(mounted)
    link.unlink()
    assert load(mounted).base_port == 1, "an override has mounted a file of its own"


@pytest.mark.parametrize(
    ("edit", "key"),
    [
        ("[fix]\nkept_days = 3", "fix.kept_days"),
        ('log_level = "debug"', "log_level"),
        ('[addresses]\nline_a = "239.1.1.1:5001"', "addresses.line_a"),
        ('[[instruments]]\nsymbol = "NEWCO"', None),
    ],
)
def test_containers_with_other_settings_are_reported(tmp_path, monkeypatch, edit, key):
    source, volume = tmp_path / "exchange.toml", tmp_path / "volume"
    source.write_text("base_port = 0")
    monkeypatch.setenv("EXCHANGE_BACKUP_INCLUDE", str(volume))
    monkeypatch.setenv(location.IN_IMAGE, "1")
    (volume / "log").mkdir(parents=True)
    (volume / "log/gateway-fix.log").touch()
    inside = replace(load(source), data_dir=volume)
    with pid_file(inside, "gateway-fix"):
        volumes.note_settings(inside, "gateway-fix")
        assert volumes.settings_warnings(load(source)) == []
        source.write_text(edit)
        found = [each.partition(". ") for each in volumes.settings_warnings(load(source))]
        expected = f"exchange.toml has other values of {key} than these processes run with"
        assert [each[0] for each in found] == [f"{expected}: gateway-fix"] * bool(key)
        assert all("docker compose restart" in each[2] for each in found)
    assert volumes.settings_warnings(load(source)) == [], "it reads the file when it starts"


@pytest.mark.embedded
async def test_apply_advises_no_restart_for_an_account_that_cannot_change(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.verb("sessions", "add", "MYFIRM")
        with exchange.config.source.open("a") as file:
            file.write('[[fix_sessions]]\ncomp_id = "MYFIRM"\naccount = "ACC3"\n')
        output = await exchange.output("config", "apply")
    assert "MYFIRM (MYFIRM)" in output
    assert "or list the account under `accounts`" in output
    assert "needs a restart" not in output


@pytest.mark.embedded
async def test_apply_changes_the_custom_tags_of_a_session_that_is_logged_on(tmp_path):
    session = '\n[[fix_sessions]]\ncomp_id = "DESK"\naccount = "ACC3"\n'
    async with embedded_exchange(tmp_path, more=session) as exchange:
        answers = asyncio.Queue()
        address = exchange.config.fix_address("DESK")
        client = FixClient(address, "DESK", lambda message, _: answers.put_nowait(message))
        await client.start()

        async def answer_to(name):
            client.send("D", [*new_order_single(name, "AAPL", 1, 10, "100"), (9001, "x")])
            answer = await asyncio.wait_for(answers.get(), 30)
            return answer.msg_type, answer.get(9001)

        assert await answer_to("a") == ("3", None)
        source = exchange.config.source
        source.write_text(source.read_text().replace(session, f"{session}custom_tags = [9001]\n"))
        assert "needs a restart" not in await exchange.output("config", "apply")
        assert await answer_to("b") == ("8", "x")
        await client.stop()
