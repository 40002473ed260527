"""A competition on a running exchange: the verbs, the file of keys, the route and the page."""

from __future__ import annotations

import asyncio
import csv
import io
import json
import shlex
import stat

import pytest
from click.testing import CliRunner
from support.web_lab import Key, web_lab

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.accounts import competition
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.input_files.teams import account_for, read_teams
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded


TEAMS = "Team Name;Members\nBulls;a, b\n=SUM(1);c\nBären <b>;d\nacc1;e\n"


def test_accounts_are_named_after_their_teams():
    taken = {"ACC1"}
    teams = (
        "Bären & Co",
        "Baren-Co",
        "acc 1",
        "株式",
        "7up",
        "The long name I",
        "The long name II",
    )
    assert [account_for(team, taken) for team in teams] == [
        *("BARENCO", "BARENCO2", "ACC12", "TEAM", "TEAM7UP", "THELONGNAMEI", "THELONGNAME2"),
    ]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("team,account\nBulls,T1\nbulls,T2", "line 3.account: Bulls has the account T1 already"),
        ("team,account\nBulls,T1\nBears,t1", "line 3.account: 't1' appears twice"),
        ("team,account\nBulls,=1", "'=1' is not 1..12 letters"),
        ("account\nT1\nT2", "has no column 'team'"),
        ("team,account\n,T1", "line 2.team: is missing"),
        ("team\n" + "\n".join(map(str, range(2_001))), "has 2,001 teams; at most 2,000"),
    ],
    ids=["team", "account", "formula", "no column", "missing", "too many"],
)
def test_a_wrong_list_of_teams_is_refused(tmp_path, text, said):
    (tmp_path / "teams.csv").write_text(text)
    with pytest.raises(ConfigError, match=said):
        read_teams(tmp_path / "teams.csv", (), print)


@pytest.mark.parametrize(
    ("text", "teams", "warning"),
    [
        ("Name,Email,Team\nAnn,a@x,Bulls\nBob,b@x,Bears\nCy,c@x,BULLS ", ["Bulls", "Bears"], ""),
        ("Name;Group\nAnn;1\nBob;2\nCy;1", ["1", "2"], ""),
        ("Name\nAnn\nBob", ["Ann", "Bob"], ""),
        ("Team Name,Name\nBulls,Ann\n,Bob\nBears,Cy", ["Bulls", "Bears"], "teams.csv, line 3"),
        ("Student,Team\nAnn,Team 1\nBob,team1", ["Team 1", "team1"], "count as two teams"),
        ("team,student\n" + "Bulls,Ann\n" * 2_001, ["Bulls"], ""),
    ],
    ids=["members", "groups", "singles", "merged cells", "spellings", "more lines than teams"],
)
def test_a_roster_may_have_a_line_for_each_member(tmp_path, text, teams, warning):
    (tmp_path / "teams.csv").write_text(text)
    warnings = []
    assert [row.team for row in read_teams(tmp_path / "teams.csv", (), warnings.append)] == teams
    assert warning in "".join(warnings)


class Organizer:
    """Types verbs in this process. `keys` are the lines of the file of credentials, by account."""

    def __init__(self, lab, folder):
        self.lab, self.path = lab, folder / "keys.csv"
        (folder / "teams.csv").write_text(TEAMS)
        self.teams = f"competition teams {folder / 'teams.csv'} --keys {self.path}"

    async def text(self, line):
        words = [*shlex.split(line), "--config", str(self.lab.exchange.config.source)]
        result = CliRunner().invoke(cli, words)
        if result.exception is not None:
            raise result.exception
        return result.stdout

    async def __call__(self, line):
        return json.loads(await self.text(f"{line} --json"))

    @property
    def keys(self):
        rows = csv.DictReader(io.StringIO(self.path.read_text("utf-8-sig")))
        return {
            row["account"]: Key(
                name=row["user"],
                password=row["password"],
                key_id=row["key_id"],
                secret=row["secret"],
            )
            for row in rows
        }

    async def ranking(self, key, query=""):
        async def answer():
            reply = await self.lab.ask(key, "GET", f"/v1/ranking{query}")
            return reply.body if reply.status == 200 else None

        return await wait_for(answer, "the ranking is answered", 30)

    async def trade(self, buyer, seller, quantity, price):
        for key, side in ((seller, "SELL"), (buyer, "BUY")):
            await self.ranking(key)
            order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
            reply = await self.lab.ask(key, "POST", "/v1/orders", order)
            assert reply.status == 201, reply.body


@pytest.mark.quick
async def test_teams_join_trade_and_start_again(tmp_path, monkeypatch):
    async with web_lab(tmp_path / "x") as lab:
        organizer, member = Organizer(lab, tmp_path), await lab.add_user("ann", "ACC1")
        nothing = await organizer.ranking(member)
        assert (nothing["round"], nothing["teams"]) == (None, [])

        # The first run ends after two teams, and the second one uses the secrets of the first.
        act, calls = competition.act, []

        def interrupted(*values):
            calls.append(values)
            if len(calls) == 2:
                raise ExitWith(3, "no node answers")
            return act(*values)

        monkeypatch.setattr(competition, "TEAMS_TOGETHER", 2)
        monkeypatch.setattr(competition, "act", interrupted)
        with pytest.raises(ExitWith, match="no node answers"):
            await organizer(f"{organizer.teams} --cash 10,000 --shares AAPL=50")
        written = organizer.path.read_bytes()
        assert [(await organizer(organizer.teams))["added"] for _ in range(2)] == [2, 0]
        assert organizer.path.read_bytes() == written
        assert stat.S_IMODE(organizer.path.stat().st_mode) == 0o600
        assert b"\n'=SUM(1),SUM1,sum1," in written
        with pytest.raises(ExitWith, match=r"start with 10,000.00 in cash, 50 AAPL"):
            await organizer(f"{organizer.teams} --cash 5")
        with pytest.raises(ConfigError, match="is not a file of credentials"):
            await organizer(f"{organizer.teams} --keys {tmp_path / 'teams.csv'}")
        assert "scrypt" not in await organizer.text("audit list --json")

        keys = organizer.keys
        await organizer("accounts deposit ACC12 5000")
        await organizer.trade(keys["BULLS"], keys["SUM1"], 1, "105.00")
        seen = await organizer.ranking(keys["ACC12"], "?limit=2")
        assert [(row["rank"], row["team"], row["result"]) for row in seen["teams"]] == [
            *((1, "=SUM(1)", "5.00"), (2, "acc1", "0.00")),
        ]
        assert (seen["total"], seen["own"], seen["own"]["value"]) == (
            4,
            seen["teams"][1],
            "20000.00",
        )
        assert await organizer.ranking(member) == nothing
        assert (await organizer.text("accounts ranking --csv")).splitlines()[1::3] == [
            "1,'=SUM(1),SUM1,5.00,0.03,15005.00,15000.00",
            "4,Bulls,BULLS,-5.00,-0.03,14995.00,15000.00",
        ]

        final = await organizer("competition end")
        await organizer("kill-switch --account SUM1")
        assert (await organizer("competition reset"))["teams"] == final["teams"]
        assert [row["name"] for row in await organizer("kill-switch --list")] == ["SUM1"]
        await organizer.trade(keys["BULLS"], keys["ACC12"], 1, "100.00")
        assert {row["value"] for row in (await organizer("accounts ranking"))["teams"]} == {
            15_000_0000
        }
        earlier = await organizer.ranking(keys["BULLS"], "?round=1")
        assert (earlier["rounds"], earlier["own"]["result"]) == ([1, 2], "-5.00")
        assert (await lab.ask(keys["BULLS"], "GET", "/v1/ranking?round=3")).status == 404

        changed = await organizer("users password bulls")

        async def status_of(password):
            login = {"user": "bulls", "password": password}
            async with lab.http.post(lab.url("/v1/login"), json=login) as reply:
                return reply.status

        await organizer.ranking(keys["BULLS"])  # the key stays, and the gateway has had its time
        assert await status_of(changed["password"]) == 200
        assert await status_of(keys["BULLS"].password) == 401


async def test_no_secret_of_a_removed_team_or_an_earlier_exchange_becomes_valid(tmp_path):
    organizer, files, secrets = Organizer(None, tmp_path), [], []
    (tmp_path / "teams.csv").write_text("team\nBulls\nBears\n")

    def note(*accounts):
        keys = organizer.keys
        secrets.extend(each for a in accounts for each in (keys[a].password, keys[a].secret))
        files.append(organizer.path.read_bytes())

    async with web_lab(tmp_path / "autumn") as organizer.lab:
        await organizer(f"{organizer.teams} --cash 1")
        note("BULLS", "BEARS")
        await organizer("competition remove Bulls --yes")
        await organizer(organizer.teams)
        note("BULLS2")
    async with web_lab(tmp_path / "spring") as organizer.lab:
        await organizer(f"{organizer.teams} --cash 1")
        note("BULLS", "BEARS")
        await organizer.ranking(organizer.keys["BEARS"])
    assert len(set(secrets)) == 10
    assert [each.read_bytes() for each in tmp_path.glob("keys.old-*.csv")] == [files[1]]


async def test_a_timer_survives_its_leader_and_a_team_is_removed(tmp_path):
    async with web_lab(tmp_path / "x") as lab:
        organizer = Organizer(lab, tmp_path)
        await organizer(f"{organizer.teams} --cash 10000")
        bulls = organizer.keys["BULLS"]
        await organizer.ranking(bulls)

        async def own_round():
            return (await lab.ask(bulls, "GET", "/v1/trading-status")).body["round"]

        for wrong in ("30", "0m", "1.5h", "367d"):
            assert "not a duration" in await lab.exchange.refusal(
                "competition", "timer", wrong, code=2
            )
        timer = await organizer("competition timer 8s")
        assert timer["remaining_s"] == 8
        await lab.exchange.kill(f"node-{(await organizer('status'))['leader']}")
        await asyncio.sleep(3)
        running = await own_round()
        assert (running["isOver"], 0 < running["remainingMs"] <= 5_000) == (False, True)
        assert (await organizer.ranking(bulls))["ends"] == running["ends"]
        await asyncio.sleep(running["remainingMs"] / 1_000 + 0.01)
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "100.00"}
        assert (await lab.ask(bulls, "POST", "/v1/orders", order)).status != 201
        assert await own_round() == {"number": 1, "isOver": True, "ends": None, "remainingMs": None}

        assert "round 2 ends in 1h30m" in await organizer.text("competition reset --duration 90m")
        assert (await organizer("competition timer --cancel"))["ends"] is None
        assert (await organizer("competition remove bulls --yes"))["teams"] == 3
        await asyncio.sleep(1)
        assert (await lab.ask(bulls, "GET", "/v1/ranking")).status == 401


@pytest.mark.slow
async def test_the_page_shows_a_team_its_rank(tmp_path):
    browser = pytest.importorskip("support.browser_lab")
    async with web_lab(tmp_path / "x") as lab:
        organizer = Organizer(lab, tmp_path)
        await organizer(f"{organizer.teams} --cash 10000 --shares AAPL=50")
        bulls, other = organizer.keys["BULLS"], organizer.keys["SUM1"]
        await organizer.trade(bulls, other, 2, "95.00")
        async with browser.opened(lab.url("/")) as page:
            await browser.log_in(page, bulls.name, bulls.password)
            await page.get_by_role("button", name="Ranking").click()
            rows = page.locator(".ranking tbody tr")
            await browser.expect(rows).to_contain_text(
                ["Bulls (you)", "acc1", "Bären <b>", "=SUM(1)"]
            )
            await browser.expect(rows.first).to_contain_text("+10.00")
            await organizer("competition reset --yes")
            await browser.expect(rows.first).to_contain_text("=SUM(1)")
            await page.get_by_label("Round").select_option("1")
            await browser.expect(page.locator(".summary")).to_contain_text(
                "rank 1 of 4. Final as of"
            )
            await organizer("competition timer 2d")
            await browser.expect(page.get_by_role("timer")).to_contain_text("Round 2: 1 d 23 h")
            await page.set_viewport_size({"width": 390, "height": 664})
            await page.locator(".phone-tabs").get_by_text("Chart").click()
            await browser.expect(rows).to_have_count(0)
            await page.get_by_role("button", name="Ranking").click()
            await browser.expect(rows).to_have_count(4)
            assert await browser.overflowing(page) == []
            await page.locator(".phone-tabs").get_by_text("Chart").click()
            await organizer.trade(bulls, other, 1, "100.00")
            await browser.expect(page.locator(".top .last")).to_have_text("100.00")
            price = await page.locator(".top .last").bounding_box()
            timer = await page.get_by_role("timer").bounding_box()
            assert price["x"] + price["width"] <= timer["x"]
            await organizer("competition timer 1s")
            await browser.expect(page.get_by_text("Round 2 is over")).to_be_visible()
            await browser.expect(page.get_by_text("is halted")).to_have_count(0)
            await browser.expect(page.get_by_role("timer")).to_have_count(0)
