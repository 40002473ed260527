"""Files with values that no parser expects: each command ends with a sentence."""

from __future__ import annotations

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.exchange.commands.options import EXIT_BUG
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.posttrade.audit.notes import PrivateKey

LONG = "9" * 5_000
TEXTS = {
    "brackets": "[" * 100_000,
    "braces": '{"a":' * 100_000,
    "closed brackets": "[" * 400 + "]" * 400,
    "in toml": f"a = {'[' * 100_000}",
    "a key's number": f"base_port = {LONG}",
    "number": LONG,
    "field": "x" * 200_000,
    "in json": f'{{"bars": [{{"t": {LONG}}}], "backup": {LONG}, "name": {LONG}}}',
    "in a checkpoint": f"exchange/x/1-1\n{LONG}\n{'A' * 43}=\n\n",
    "in a proof": f"c2sp.org/tlog-proof@v1\nextra AA==\nindex {LONG}\n\n",
    "in lobster": f"34200.1,1,{LONG},{LONG},{LONG},1\n",
}
COMMANDS = {
    "accounts import-positions": "account,symbol,quantity,price\nACC1,AAPL,5,1",
    "instruments import-risk": "symbol,average_volume,margin_bps\nAAPL,5,50",
    "market indices add TECH --by value --file": "symbol,shares,free_float\nAAPL,5,1",
    "clearing import": "symbol,cycle\nAAPL,1",
    "clearing reconcile --source bank --date 2027-01-05": "account,asset,quantity\nACC1,AAPL,5",
    "competition teams --cash 1000 --keys NEW": "team\nred",
    "compliance reference import": "symbol,isin\nAAPL,US0378331005",
    "compliance short-codes import FIRM1": "code,kind,identity\n5,lei,x",
    "compliance kyc store ACC1": "",
    "audit verify --key KEY": "",
    "audit verify FILE --key": "",
    "audit consistency --key KEY FILE": "",
    "recovery restore-keys": "",
    "records history replay": "",
    "market tape": "",
    "sim play": "",
    "sim traders --scenario": "",
}
OFFLINE = {
    "config check --config": "",
    "dev bench realism": "",
    "dev bench report": "",
    "backtest STRATEGY --bars": "date,open,high,low,close,volume\n2024-01-02,5,5,5,5,5",
    "init NEW --symbols": "symbol,price,lot_size\nAAPL,5,1",
}


def texts_for(table):
    """The common texts, and the command's own table with each cell in turn too long."""
    yield from TEXTS.items()
    head, _, row = table.partition("\n")
    cells = row.split(",") if row else []
    for place in range(len(cells)):
        for value in LONG, "1e999999", f"0.{LONG}":
            row = ",".join([*cells[:place], value, *cells[place + 1 :]])
            yield f"column {place} is {value[:8]}", f"{head}\n{row}\n"


def cases(commands, folder):
    """The words of each command, while its last one is a file with one of the texts."""
    places = {name: folder / name.lower() for name in ("KEY", "NEW")}
    places |= {"FILE": folder / "given.csv", "STRATEGY": folder / "strategy.py"}
    places["KEY"].write_text(str(PrivateKey.new("node-1").key))
    places["STRATEGY"].write_text(
        "from replicated_exchange import Strategy\nclass S(Strategy): ..."
    )
    for line, table in commands.items():
        for name, text in texts_for(table):
            places["FILE"].write_text(text)
            yield f"{line}: {name}", [str(places.get(w, w)) for w in [*line.split(), "FILE"]]


@pytest.mark.embedded
async def test_on_a_running_exchange(tmp_path):
    async with embedded_exchange(tmp_path / "x", with_pages=True) as exchange:
        done = {case: await exchange.command(*words) for case, words in cases(COMMANDS, tmp_path)}
    assert {case: e.stderr[-900:] for case, e in done.items() if e.returncode == EXIT_BUG} == {}


def test_without_an_exchange(tmp_path):
    assert [
        case for case, words in cases(OFFLINE, tmp_path) if exit_code_of(words) == EXIT_BUG
    ] == []
