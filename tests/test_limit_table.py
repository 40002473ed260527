"""Each limit of LIMIT_TABLE reaches every interface."""

from __future__ import annotations

import json
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from replicated_exchange.exchange.commands.risk.limits import risk
from replicated_exchange.exchange.config.keys import keys_of
from replicated_exchange.exchange.config.reference import part_on
from replicated_exchange.exchange.config.signup import SignupSection
from replicated_exchange.gateway.operations.actions import LimitsChange, limits_in
from replicated_exchange.gateway.web.page import PAGE
from replicated_exchange.gateway.web.page.limits import limits_module
from replicated_exchange.gateway.web.v1.firm_models import (
    AccountLimitsChange,
    FirmLimitsChange,
    limit_values,
)
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.accounts.limits import LIMIT_TABLE, Limit, Limits, Unit

each_limit = pytest.mark.parametrize("limit", LIMIT_TABLE, ids=lambda limit: limit.name)
READ_FORMS = """
const nothing = new Proxy(() => {}, {
  get: (_, name) => (name === Symbol.toPrimitive ? () => "" : nothing),
  apply: () => nothing,
  set: () => true,
});
for (const name of ["document", "window", "matchMedia", "addEventListener"]) {
  globalThis[name] = nothing;
}
globalThis.location = { hash: "", search: "" };
globalThis.localStorage = { getItem: () => null, setItem() {} };
const members = await import("./web/page/firm-dialogs.js");
const operators = await import("./operations/page/actions.js");
const fields = operators.LIMITS.fields.map((field) => field.name);
const body = operators.LIMITS.body(Object.fromEntries(fields.map((name) => [name, "7"])));
console.log(JSON.stringify({ members: members.LIMITS, operators: body }));
process.exit(0);
"""
"""Prints both forms. The modules use the browser while they load, so they get stand-ins."""


def seven(limit: Limit) -> tuple[str | int, int]:
    """The value 7 as a request has it, and as a command has it."""
    return ("7.00", 7_0000) if limit.unit is Unit.MONEY else (7, 7)


def test_the_table_has_one_row_for_each_limit() -> None:
    names = [limit.name for limit in LIMIT_TABLE]
    assert sorted([*names, "breach_action"]) == sorted(Limits._fields)


@each_limit
def test_the_command_has_an_option(limit: Limit) -> None:
    options = {option.name: option for option in risk.commands["set"].params}
    assert options[limit.name].help == limit.help


@each_limit
def test_the_configuration_has_a_documented_key(limit: Limit) -> None:
    assert limit.name in keys_of(SignupSection)
    assert f"* `{limit.name} = 0`: " in part_on("signup")
    rules = replace(SignupSection(), **{limit.name: 7}).rules
    assert Limits(*rules.limits) == Limits(**{limit.name: seven(limit)[1]})


@each_limit
def test_risk_users_can_request_it(limit: Limit) -> None:
    sent, value = seven(limit)
    change = msgspec.convert({limit.json_name: sent}, AccountLimitsChange)
    expected = [value if name == limit.name else None for name in Limits._fields]
    assert list(limit_values(change)) == expected
    assert (limit.json_name in FirmLimitsChange.__struct_fields__) == limit.is_of_firms


@each_limit
def test_operators_can_request_it_if_their_form_has_it(limit: Limit) -> None:
    if limit.operators_field is None:
        assert limit.json_name not in LimitsChange.__struct_fields__
        return
    sent, value = seven(limit)
    body = {"scope": "account", "name": "ACC1", "reason": "test", limit.json_name: sent}
    assert limits_in(msgspec.convert(body, LimitsChange)) == {limit.name: value}


@pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")
def test_the_forms_of_both_pages_have_their_limits(tmp_path: Path) -> None:
    for page in ("web/page", "operations/page"):
        shutil.copytree(PAGE.parents[1] / page, tmp_path / page)
    (tmp_path / "web/page/limits.js").write_bytes(limits_module())
    (tmp_path / "package.json").write_text('{"type": "module"}')
    (tmp_path / "forms.js").write_text(READ_FORMS)
    done = subprocess.run(
        ["node", "forms.js"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=scaled(60),
        check=False,
    )
    assert done.returncode == 0, done.stderr
    forms = json.loads(done.stdout)
    for limit in LIMIT_TABLE:
        assert forms["members"][limit.json_name]["label"] == limit.label
        sent = "7" if limit.unit is Unit.MONEY else 7
        assert forms["operators"].get(limit.json_name) == (sent if limit.operators_field else None)
