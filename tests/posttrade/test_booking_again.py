"""`exchange recovery confirm-restore` finds what a restore has undone, and repeats it once."""

import asyncio
import json
import re
import shutil

import pytest
from support.embedded import embedded_exchange
from support.lost_history import CONFIRM, OPENING, UNIT, gained, restore, run, standings
from support.operations_lab import operations_lab

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.node import node
from replicated_exchange.cluster.replication.new_history import renumbering
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = [pytest.mark.embedded, pytest.mark.slow]

WITHDRAWAL = "accounts withdraw ACC1 5000 --reference W-1"


async def test_what_killed_nodes_have_lost_is_repeated_once_after_each_restore(tmp_path):
    older, newer = tmp_path / "older", tmp_path / "newer"
    async with embedded_exchange(tmp_path / "x", WITH_POST_TRADE) as exchange:
        await run(exchange, "users add ann --account ACC1", f"backup {older}")
        await run(exchange, "compliance kyc set ACC3 aml-review", "users revoke ann")
        await run(exchange, "users add bob --account ACC1", "users revoke bob")
        await run(exchange, "risk kill-switch --account ACC2", "market halt MSFT")
        await run(exchange, "accounts deposit ACC1 300", f"backup {newer}", WITHDRAWAL)
        await restore(exchange, older)
        declined = await exchange.command(*CONFIRM, stdin="n\n")
        assert "withdrawal: ACC1 pays 5,000.00, reference 'W-1'" in declined.stdout
        assert (declined.returncode, gained(exchange)) == (1, 0)

        facts = await exchange.verb(*CONFIRM, "--yes")
        subjects = [each["subject"].split()[0] for each in facts["lost"]]
        assert subjects == [*["payment"] * 2, *["kill"] * 2, *["revocation"] * 2, "KYC"]
        assert (standings(facts), facts["unknown_after"]) == (["done"] * 7, [])
        state = exchange.leader_now().state
        assert state.listings["MSFT"].held
        assert (state.kyc.of("ACC3").blocks_payouts, state.users.get("ann").role) == (True, 0)
        assert "nothing new" in (await exchange.command(*WITHDRAWAL.split())).stderr
        await run(exchange, "risk kill-switch --account ACC2 --status active")
        assert (await exchange.verb(*CONFIRM))["repeated"] == []
        assert gained(exchange) == -4_700

        for backup, lost in ((older, 2), (newer, 1)):
            await restore(exchange, backup)
            facts = await exchange.verb(*CONFIRM, "--yes")
            payments = [each for each in facts["lost"] if each["subject"] == "payment"]
            assert (len(payments), gained(exchange)) == (lost, -4_700)
        await run(exchange, "accounts withdraw ACC1 1 --reference W-2", "clearing check")


async def test_each_kind_of_copy_shows_its_part_and_says_where_it_ends(tmp_path, new_store):
    keys, store = WITH_POST_TRADE | {"archive.folder": '"archive"'}, new_store()
    if store.postgres:
        own = {"store.postgres": store.postgres, "store.password_file": store.password_file}
        keys |= {key: json.dumps(str(value)) for key, value in own.items()}
    backup, later, volume = (tmp_path / each for each in ("backup", "later", "volume"))
    async with embedded_exchange(tmp_path / "x", keys) as exchange:

        async def listed(*options):
            facts = await exchange.verb(*CONFIRM, "--list", *options)
            return [each["amount"] for each in facts["lost"]], len(facts["unknown_after"])

        await run(exchange, f"backup {backup}", "accounts deposit ACC1 1", "records archive flush")
        await run(exchange, "accounts deposit ACC1 2", f"backup {later}", "accounts deposit ACC1 4")
        await asyncio.sleep(3)  # the store writes in batches
        await exchange.kill("posttrade")
        await run(exchange, "accounts deposit ACC1 8")
        await restore(exchange, backup, move_to=volume / "aside")
        amounts = ["1.00", "2.00", "4.00", "8.00"]
        if not store.postgres:
            assert await listed() == (amounts[:1], 1)
            assert await listed("--copy", later) == (amounts[:2], 1)
            assert await listed("--copy", next(volume.rglob("store.db"))) == (amounts[:3], 1)
        assert await listed("--include", volume) == (amounts, 0)
        (tmp_path / "empty").mkdir()
        assert "no data" in await exchange.refusal(*CONFIRM, "--yes", "--copy", tmp_path / "empty")

        assert "NO COPY is known to have all" in await exchange.output(*CONFIRM, "--yes")
        assert gained(exchange) == (7 if store.postgres else 1)
        await exchange.catch_up()
        assert await listed() == (amounts[: 3 if store.postgres else 1], 1)
        for path in volume.rglob("events/*"):  # the journals have the same
            path.write_bytes(b"damaged")
        await exchange.verb(*CONFIRM, "--yes", "--copy", volume)
        assert gained(exchange) == 15


async def test_a_wrong_payment_is_left_out_and_those_of_before_a_reset_are_not_lost(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, *(f"accounts deposit ACC1 {each}" for each in range(1, 9)))
        await exchange.stop()
        await run(exchange, "reset --yes")
        await exchange.start()
        await run(exchange, f"backup {tmp_path}/b", "accounts deposit ACC1 90000", WITHDRAWAL)
        await restore(exchange, tmp_path / "b")
        wrong, _ = (await exchange.verb(*CONFIRM, "--list"))["lost"]
        for slip in ("", "1", "every"):
            await exchange.refusal(*CONFIRM, "--yes", "--leave-out", slip, code=2)
        for options in (("--leave-out", wrong["event_seq"]), ()):
            facts = await exchange.verb(*CONFIRM, "--yes", *options)
            assert (standings(facts), gained(exchange)) == (["left out", "done"], -5_000)


async def test_logs_that_cannot_be_read_hold_the_confirmation_unless_others_suffice(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL)
        await restore(exchange, tmp_path / "b")
        for nodes, answer in (("1", "Is this the real exchange"), ("[23]", "cannot be read")):
            for path in exchange.config.data_dir.glob(f"aside/*/node-{nodes}/wal/*"):
                path.write_bytes(b"damaged" * 1_000)
            assert answer in (await exchange.command(*CONFIRM, stdin="n\n")).stderr
        assert "--waive unread-logs" in await exchange.refusal(*CONFIRM, "--yes")
        assert (await exchange.verb(*CONFIRM, "--yes", "--force"))["waived"] == ["unread-logs"]


@pytest.mark.parametrize("is_older", [True, False])
async def test_a_damaged_folder_holds_it_only_if_it_may_have_later_events(tmp_path, is_older):
    async def repair_a_node():
        await exchange.kill("node-3")
        await run(exchange, "recovery set-aside node-3 --yes")
        for path in data.glob("aside/*/node-3/wal/*"):
            path.write_bytes(b"damaged" * 1_000)
        await exchange.start_only("node-3")
        await asyncio.sleep(10)

    async with embedded_exchange(tmp_path / "x") as exchange:
        data = exchange.config.data_dir
        if is_older:
            await repair_a_node()
        await run(exchange, "accounts deposit ACC1 1", f"backup {tmp_path}/b")
        if not is_older:
            await repair_a_node()
        await exchange.stop()
        for folder in data.glob("node-*"):
            shutil.rmtree(folder)
        await restore(exchange, tmp_path / "b")
        said = await exchange.command(*CONFIRM, "--yes")
        assert "NO COPY" in said.stdout
        assert (said.returncode, "cannot be read" in said.stderr) == (not is_older, not is_older)


async def test_a_waiver_covers_one_check_and_force_names_each(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts add NEW --firm FIRM1")
        await run(exchange, "accounts transfer ACC1 NEW --cash 300")
        await restore(exchange, tmp_path / "b")
        (aside,) = exchange.config.data_dir.glob("aside/*")
        shutil.rmtree(aside / "node-2")
        elsewhere = shutil.move(aside / "node-3", aside.parent / "elsewhere")
        for path in elsewhere.glob("wal/*"):
            path.write_bytes(b"damaged" * 1_000)
        account, _ = (await exchange.verb(*CONFIRM, "--list"))["lost"]
        words = *CONFIRM, "--yes", "--leave-out", str(account["event_seq"])
        assert "--waive unread-logs" in await exchange.refusal(*words)
        refusal = await exchange.refusal(*words, "--waive", "unread-logs")
        assert "--waive unbooked-payments" in refusal
        said = await exchange.command(*words, "--force")
        assert re.findall(r"WAIVED \((.*?)\)", said.stderr) == ["unread-logs", "unbooked-payments"]
        assert said.returncode == 0


async def test_the_loss_is_confirmed_only_after_a_second_operator_has_approved(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL, "market halt MSFT")
        await restore(exchange, tmp_path / "b")
        await run(exchange, "compliance approvals require 2")
        first, again = [await exchange.verb(*CONFIRM, "--yes") for _ in range(2)]
        (change,) = first["waits_for_approval"]
        assert (again["waits_for_approval"], standings(again)) == ([change], ["open", "done"])
        assert exchange.leader_now().state.lost_history.waits
        approval, config = (Kind.APPROVE_CHANGE, change, True), exchange.config
        await admin.submit_operator_command(
            node_addresses(config), approval, operator="bob", tls=client_tls(config)
        )
        assert (await exchange.verb(*CONFIRM, "--yes"))["confirmed"]
        assert gained(exchange) == -5_000


async def test_each_partition_books_its_own_and_home_fetches_the_cash(tmp_path):
    file = tmp_path / "shares.csv"
    file.write_text("account,symbol,quantity,price\nACC2,AAPL,7,90\nACC2,NVDA,9,90\n")
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:

        def states():
            return [each.leader_now().state for each in exchange.partitions]

        await run(exchange, "accounts type ACC1 cash")
        config = exchange.partitions[1].config
        order = Kind.ENTER_ORDER, "CLIENT1", 1, "", "A", "NVDA", 1, 2, 0, 30, 100 * UNIT
        await admin.submit(node_addresses(config), order, tls=client_tls(config))
        await exchange.catch_up()
        assert states()[0].ledger.accounts["ACC1"].cash < 997_001 * UNIT
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 990000")
        await run(exchange, f"accounts import-positions {file} --reference D")
        await run(exchange, "risk kill-switch --account ACC3", "market halt NVDA")
        await run(exchange, "risk kill-switch --account ACC3 --status active")
        await restore(exchange, tmp_path / "b")
        home, other = (await exchange.verb(*CONFIRM, "--yes"))["partitions"]
        assert (standings(home), standings(other)) == (["done"] * 2, ["done"] * 2)
        await asyncio.sleep(3)
        await exchange.catch_up()
        assert gained(exchange) == -990_000
        assert not any(each.ledger.calls.open for each in states())
        assert states()[1].sessions["CLIENT1"].open_orders

        own = exchange.partitions[1]
        await asyncio.gather(*(each.kill() for each in own.running.values()))
        await run(exchange, "reset --partition 1 --yes")
        for process in own.config.processes():
            own.spawn(process.name)
        await asyncio.sleep(10)
        await run(exchange, "partitions release --partition 1 --yes")
        await exchange.catch_up()
        await exchange.verb(*CONFIRM, "--yes")
        assert states()[1].ledger.accounts["ACC2"].positions["NVDA"].quantity == 9


@pytest.mark.parametrize("remedy", ["add", "--leave-out", "--force"])
async def test_a_payment_that_cannot_be_booked_holds_the_confirmation(tmp_path, remedy):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts add NEW --firm FIRM1")
        await run(exchange, "accounts transfer ACC1 NEW --cash 300", WITHDRAWAL)
        await restore(exchange, tmp_path / "b")
        account, transfer, _ = (await exchange.verb(*CONFIRM, "--list"))["lost"]
        refusal = await exchange.refusal(*CONFIRM, "--yes", "--leave-out", account["event_seq"])
        assert "1 payment could not be booked" in refusal
        assert (gained(exchange), exchange.leader_now().state.lost_history.waits) == (-5_000, True)
        options = {"--force": [remedy], "--leave-out": [remedy, transfer["event_seq"]]}
        if remedy == "add":
            await run(exchange, "accounts add NEW --firm FIRM1")
        assert (await exchange.verb(*CONFIRM, "--yes", *options.get(remedy, ())))["confirmed"]
        assert gained(exchange) == (-5_300 if remedy == "add" else -5_000)
        if remedy == "--force":  # a confirmed loss is booked only on request
            await run(exchange, "accounts add NEW --firm FIRM1")
            assert "without --yes" in (await exchange.command(*CONFIRM, "--yes")).stderr
            assert gained(exchange) == -5_000
            await exchange.command(*CONFIRM, stdin="y\n")
            assert gained(exchange) == -5_300


@pytest.mark.parametrize("by_hand", [False, True])
async def test_lost_accounts_return_killed_orders_do_not_and_users_are_named(tmp_path, by_hand):
    file, add = tmp_path / "shares.csv", "accounts add EVE --firm FE --type margin --cash 900"
    file.write_text("account,symbol,quantity,price\nEVE,NVDA,9,90\n")
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        for own, symbol in zip(exchange.partitions, ("AAPL", "NVDA"), strict=True):
            order = Kind.ENTER_ORDER, "CLIENT1", 1, "", symbol, symbol, 1, 2, 0, 30, 100 * UNIT
            await admin.submit(node_addresses(own.config), order, tls=client_tls(own.config))
        await run(exchange, "users add dan --account ACC1", f"backup {tmp_path}/b", add)
        await run(exchange, "accounts transfer ACC2 EVE --cash 50", "accounts withdraw EVE 400")
        await run(exchange, f"accounts import-positions {file}", "users key dan")
        await run(exchange, "risk kill-switch --account ACC1", "risk reinstate --account ACC1")
        await restore(exchange, tmp_path / "b")
        home, other = (await exchange.verb(*CONFIRM, "--list"))["partitions"]
        assert (standings(home), standings(other)) == (
            ["open"] * 5 + ["not repeated"],
            ["open"] * 2,
        )
        if by_hand:
            await run(exchange, add, "users key dan")
        said = await exchange.command(*CONFIRM, "--yes")
        assert (said.returncode, "users key dan" in said.stderr) == (0, not by_hand), said
        await exchange.verb(*CONFIRM)  # nothing is left to ask about
        await exchange.catch_up()
        states = [each.leader_now().state for each in exchange.partitions]
        eve = states[1].ledger.accounts["EVE"]
        assert (eve.firm.name, eve.account_type, eve.positions["NVDA"].quantity) == ("FE", 2, 9)
        assert (gained(exchange, "EVE") + OPENING, gained(exchange, "ACC2")) == (550, -50)
        assert not any(each.sessions["CLIENT1"].open_orders for each in states)


async def test_a_second_operator_approves_a_lost_account_and_then_its_cash(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts add EVE --firm FE --cash 900")
        await restore(exchange, tmp_path / "b")
        await run(exchange, "compliance approvals require 2")
        for _ in range(2):
            (change,) = (await exchange.verb(*CONFIRM, "--yes"))["waits_for_approval"]
            approval, config = (Kind.APPROVE_CHANGE, change, True), exchange.config
            await admin.submit_operator_command(
                node_addresses(config), approval, operator="bob", tls=client_tls(config)
            )
        assert (await exchange.verb(*CONFIRM, "--yes"))["confirmed"]
        assert gained(exchange, "EVE") + OPENING == 900


async def test_force_confirms_without_the_post_trade_process_which_follows_later(tmp_path):
    keys = WITH_POST_TRADE | {"archive.folder": '"archive"'}
    async with embedded_exchange(tmp_path / "x", keys) as exchange:
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL, "records archive flush")
        await restore(exchange, tmp_path / "b")
        await exchange.kill("posttrade")
        assert "add --waive post-trade" in await exchange.refusal(*CONFIRM, "--yes")
        assert (await exchange.verb(*CONFIRM, "--yes", "--force"))["unknown"] == ["posttrade"]
        await run(exchange, "accounts withdraw ACC1 1")
        assert gained(exchange) == -5_001
        await exchange.restart("posttrade")
        await run(exchange, "records archive flush")


@pytest.mark.parametrize(("backup", "source"), [("before", "folders"), ("after", "archive")])
async def test_a_rehearsal_adds_no_payment_and_hides_nothing(tmp_path, backup, source):
    keys, flush = WITH_POST_TRADE | {"archive.folder": '"archive"'}, "records archive flush"
    async with embedded_exchange(tmp_path / "x", keys) as exchange:
        data = exchange.config.data_dir
        await run(exchange, f"backup {tmp_path}/before", "risk kill-switch --account ACC2", flush)
        await exchange.stop()
        real = shutil.copytree(data, tmp_path / "real")
        await restore(exchange, tmp_path / "before")
        await run(exchange, "recovery confirm-restore --yes", "accounts deposit ACC1 777")
        await run(exchange, "risk kill-switch --account ACC2 --status active", flush)
        await exchange.stop()
        shutil.move(data, real / "aside")
        real.rename(data)
        await asyncio.sleep(60)
        for process in exchange.config.processes():
            exchange.spawn(process.name)
        await exchange.leading_node()
        await run(exchange, "recovery confirm-restore --yes", f"backup {tmp_path}/after")
        await run(exchange, WITHDRAWAL, flush)

        away = tmp_path / "away" if source == "archive" else None
        await restore(exchange, tmp_path / backup, move_to=away)
        if backup == "before":
            assert "as after a rehearsal" in await exchange.refusal(*CONFIRM, "--yes")
        facts = await exchange.verb(*CONFIRM, "--yes", *["--force"] * (backup == "before"))
        expected = ["done", "not repeated", "done"] if backup == "before" else ["done"]
        assert (standings(facts), gained(exchange)) == (expected, -5_000)


@pytest.mark.parametrize("old_node", ["", "follower", "leader"])
async def test_a_loss_that_the_nodes_do_not_hold_stops_payouts_too(tmp_path, monkeypatch, old_node):
    holds, status = not old_node, node.Node.status

    def with_an_old_leader(*values, **options):
        facts = dict(status(*values, **options))
        if facts["ready"] and facts.pop("unheld_loss", None):
            facts |= {"newest_rules": 6, "warnings": []}
        return facts

    if old_node == "leader":
        monkeypatch.setattr(node.Node, "status", with_an_old_leader)
    monkeypatch.setattr(Upgrades, "recording", lambda _, loss: renumbering(loss, holds=holds))
    delivery = tmp_path / "out.csv"
    delivery.write_text("account,symbol,quantity,price\nACC1,AAPL,-1,90\n")
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, "accounts deposit ACC2 9", "market end-day")
        deposit = exchange.leader_now().state.bookings.last_number
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL)
        await restore(exchange, tmp_path / "b")
        assert ("NOTHING WAITS" in (await exchange.command("status")).stdout) != holds
        for payout in (
            f"{WITHDRAWAL} --yes",
            "accounts transfer ACC1 ACC2 --cash 5 --yes",
            f"accounts import-positions {delivery}",
            f"accounts reverse {deposit}",
            "clearing settle",
        ):
            assert "confirm-restore" in await exchange.refusal(*payout.split()), payout
        if not holds:
            await run(exchange, "accounts deposit ACC1 7")
            forced = await exchange.command("accounts", "withdraw", "ACC1", "7", "--force")
            assert "may include this payment" in forced.stderr
        assert (await exchange.verb(*CONFIRM, "--yes"))["confirmed"]
        await asyncio.sleep(2)
        assert "NOTHING WAITS" not in (await exchange.command("status")).stdout
        await run(exchange, "accounts withdraw ACC1 1")
        assert gained(exchange) == -5_001


async def test_the_operations_page_asks_before_a_payout_after_such_a_loss(tmp_path, monkeypatch):
    async with operations_lab(tmp_path) as lab:

        async def book(amount, **guards):
            body = {"account": "ACC1", "amount": amount, "reason": "the bank", **guards}
            return await lab.ask("olga", "POST", "/v1/deposits", body)

        before = gained(lab.web.exchange)
        await book("-1.00")
        monkeypatch.setattr(node, "unheld_loss", lambda *_: Gap(1, 9))
        assert "may include this payment" in (await book("-20.00")).body["detail"]
        [question] = (await book("-20.00", askFirst=True)).body["question"]
        assert "may include this payment" in question
        await book("-300.00", force=True)
        await book("4000.00")
        assert gained(lab.web.exchange) - before == 3_699


@pytest.mark.parametrize("survivors", [1, 2])
async def test_the_copy_of_a_rescue_is_no_evidence_of_the_end(tmp_path, survivors):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL)
        await exchange.settle()
        await exchange.stop()
        data = exchange.config.data_dir
        for number in range(survivors + 1, 4):
            shutil.rmtree(data / f"node-{number}")
        if survivors == 1:
            await exchange.verb("rescue", data / "node-1", "--as", 2, "--yes")
        facts = await run(exchange, f"restore {tmp_path}/b --replace --no-up --yes")
        assert (len(facts["lost"]), bool(facts["unknown_after"])) == (1, survivors == 1)


async def test_halts_that_no_command_at_home_has_caused_are_repeated(tmp_path):
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        home = exchange.partitions[0]
        for session, side in (("CLIENT1", 1), ("CLIENT2", 2)):
            order = Kind.ENTER_ORDER, session, 1, "", "A", "AAPL", side, 2, 0, 30, 100 * UNIT
            await admin.submit(node_addresses(home.config), order, tls=client_tls(home.config))
        await run(exchange, f"backup {tmp_path}/b")
        await run(exchange, "risk set ACC1 --max-net-value 100 --breach-action kill")
        await asyncio.sleep(2)
        await asyncio.gather(*(each.kill() for each in home.running.values()))
        await exchange.command("risk", "kill-switch", "--account", "ACC3")
        await restore(exchange, tmp_path / "b")
        facts = await exchange.verb(*CONFIRM, "--yes")
        assert [*map(standings, facts["partitions"])] == [["done"], ["done"]]
        for own in exchange.partitions:
            parties = own.leader_now().state.statuses.parties()
            assert {name for _, name, _ in parties} == {"ACC1", "ACC3"}


@pytest.mark.parametrize("is_resumed", [False, True])
async def test_a_halt_of_the_market_without_home_is_repeated_unless_it_ended(tmp_path, is_resumed):
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        home = exchange.partitions[0]
        await run(exchange, f"backup {tmp_path}/b")
        await asyncio.gather(*(each.kill() for each in home.running.values()))
        await exchange.command("market", "halt")
        if is_resumed:
            await exchange.start_only(*(each.name for each in home.config.processes()))
            await exchange.catch_up()
            await run(exchange, "market resume")
        await restore(exchange, tmp_path / "b")
        await exchange.verb(*CONFIRM, "--yes")
        for own in exchange.partitions:
            listings = own.leader_now().state.listings.values()
            assert {each.is_held for each in listings} == {not is_resumed}


async def rest_orders(exchange, *sessions):
    for own, symbol in zip(exchange.partitions, ("AAPL", "NVDA"), strict=True):
        for session in sessions:
            order = Kind.ENTER_ORDER, session, 0, "", symbol, symbol, 1, 2, 0, 30, 100 * UNIT
            await admin.submit(node_addresses(own.config), order, tls=client_tls(own.config))


def open_orders(exchange, session):
    states = (each.leader_now().state for each in exchange.partitions)
    return [len(each.sessions[session].open_orders) for each in states]


@pytest.mark.parametrize("only_home", [False, True])
async def test_a_trader_without_his_key_loses_his_orders_and_nobody_else(tmp_path, only_home):
    sessions = [f"web-ACC{n}" for n in (1, 2, 3, 4)]
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:
        await run(exchange, *(f"users add u{n} --account ACC{n}" for n in (1, 2, 3, 4)))
        await rest_orders(exchange, *sessions, "CLIENT1")
        await run(exchange, f"backup {tmp_path}/b", "users key u1", "users key u2")
        await run(exchange, "users add eye --account ACC3 --role viewer", "users password u4")
        if only_home:
            home = exchange.partitions[0]
            await asyncio.gather(*(each.kill() for each in home.running.values()))
            await run(exchange, f"restore {tmp_path}/b --partition 0 --replace --yes")
            await exchange.start_only(*(each.name for each in home.config.processes()))
        else:
            await restore(exchange, tmp_path / "b")
        await run(exchange, "users key u2")
        declined = await exchange.command(*CONFIRM, stdin="n\n")
        assert "CANCELS the orders of web-ACC1" in declined.stderr
        lost = (await exchange.verb(*CONFIRM, "--list"))["partitions"][0]["lost"]
        (password,) = (each for each in lost if each["text"] == "users password u4")
        options = "--leave-out", password["event_seq"], *["--partition", 0] * only_home
        facts = await exchange.verb(*CONFIRM, "--yes", *options)
        assert (facts["canceled_sessions"], facts["missing_gateways"]) == (["web-ACC1"], [])
        left = [open_orders(exchange, each) for each in (*sessions, "CLIENT1")]
        assert left == [[0, 0], *[[1, 1]] * 4]


@pytest.mark.parametrize(
    ("session", "gateway", "held", "halts"),
    [
        ("CLIENT1", "gateway-fix", [], True),
        ("web-ACC1", "gateway-web-1", ["MSFT"], True),
        ("CLIENT1", "gateway-web-1", [], False),
        ("web-ACC1", "gateway-fix", [], False),
    ],
)
async def test_only_a_gateway_with_orders_holds_the_market(tmp_path, session, gateway, held, halts):
    async with embedded_exchange(tmp_path / "x", partitions=2, with_pages=True) as exchange:

        async def not_trading():
            rows = (await run(exchange, "market status"))["instruments"]
            return {each["symbol"] for each in rows if each["trading_state"] != "trading"}

        await run(exchange, "users add ann --account ACC1")
        await rest_orders(exchange, session)
        await run(exchange, f"backup {tmp_path}/b", *(f"market halt {each}" for each in held))
        await restore(exchange, tmp_path / "b")
        await exchange.kill(gateway)
        said = await exchange.command(*CONFIRM, "--yes")
        assert (said.returncode, "STAYS HALTED" in said.stderr) == (0, halts), said
        await asyncio.sleep(65)
        await run(exchange, WITHDRAWAL)
        if halts:
            assert await not_trading() >= {"AAPL", "NVDA"}
            await run(exchange, said.stderr.split("`")[-2].removeprefix("exchange "))
        assert (await not_trading(), open_orders(exchange, session)) == ({*held}, [1, 1])


@pytest.mark.parametrize(("symbol", "left"), [("", [0, 0]), ("NVDA", [1, 0]), ("MSFT", [1, 1])])
async def test_a_lifted_emergency_close_cancels_its_orders_again(tmp_path, symbol, left):
    async with embedded_exchange(tmp_path / "x", partitions=2) as exchange:
        await rest_orders(exchange, "CLIENT1")
        await run(exchange, f"backup {tmp_path}/b", f"market emergency-close {symbol} --yes")
        await run(exchange, f"market resume {symbol}")
        await restore(exchange, tmp_path / "b")
        await exchange.verb(*CONFIRM, "--yes")
        assert open_orders(exchange, "CLIENT1") == left
        rows = (await run(exchange, "market status"))["instruments"]
        assert not any(each["is_held"] for each in rows)


async def test_only_the_list_shows_the_copies_and_what_is_done(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", WITHDRAWAL)
        await restore(exchange, tmp_path / "b")
        first, again = [await exchange.output(*CONFIRM, "--yes") for _ in range(2)]
        whole = await exchange.output(*CONFIRM, "--list")
        shown = [("W-1" in each, "Read " in each) for each in (first, again, whole)]
        assert shown == [(True, False), (False, False), (True, True)]
