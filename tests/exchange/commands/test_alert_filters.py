"""A misspelled name does not look like a member without alerts, and a refused reason says why."""

import asyncio
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from replicated_exchange.cluster.errors import Unreachable, refused_query
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.compliance import alerts
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.operations.compliance import (
    AlertsQuery,
    Compliance,
    StoredOrdersQuery,
)
from replicated_exchange.gateway.operations.lookup import Lookup
from replicated_exchange.oms.operators.surveillance import CLOSE, problem_of

NONE = {"alerts": [], "next": "", "total": 0}


class Nodes:
    """They know ACC1, and fail at the question for AWAY."""

    async def ask(self, question, _firm, account, _session, _symbol):
        assert question == "selected_sessions"
        if account == "AWAY":
            raise Unreachable("no node answers")
        if account != "ACC1":
            raise refused_query(f"there is no account {account!r}")


def test_the_verb_refuses_an_unknown_account(monkeypatch, tmp_path, refusing_ports):
    config = tmp_path / "exchange.toml"
    config.write_text(f"[addresses]\nnode_client = {[f'127.0.0.1:{n}' for n in refusing_ports]}")
    monkeypatch.setattr(alerts, "_nodes", lambda _: Nodes())
    monkeypatch.setattr(alerts, "ask_alerts", lambda *_, **__: NONE)

    def failure(account):
        words = ["alerts", "list", "--account", account, "--config", str(config)]
        return CliRunner().invoke(cli, words, standalone_mode=False).exception

    assert failure("ACC1") is failure("AWAY") is None
    assert isinstance(failure("acc1"), ExitWith)


@pytest.mark.parametrize(
    ("name", "query"), [("alerts", AlertsQuery), ("orders", StoredOrdersQuery)]
)
def test_the_page_refuses_an_unknown_account(name, query):
    async def no_alerts(*_):
        return NONE

    async def no_orders(*_):
        return [{"first_time_ns": 0, "time_ns": 0}]

    view = Compliance(Lookup(Nodes), Nodes, no_alerts, no_orders)

    def rows(account):
        answer = view._list if name == "alerts" else view.orders
        return asyncio.run(answer(SimpleNamespace(query=query(account=account))))[name]

    assert rows("ACC1") == rows("AWAY") == []
    with pytest.raises(ApiError, match="no account 'acc1'"):
        rows("acc1")


def test_the_refusal_of_a_pasted_reason_names_the_invisible_character():
    assert "character 5, which is the invisible U+00A0" in problem_of(CLOSE, "a-1", "case\xa017")
