"""The keys that no backup has survive the loss of all disks, and an erasure still works."""

import shutil

import pytest
from support.embedded import new_embedded_exchange, started, verb

from replicated_exchange.embedded.fibers import in_fiber
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.erasure import Erasure, leave_mark, read_marks
from replicated_exchange.exchange.folders.personal_data import PersonalData
from replicated_exchange.gateway.http.tokens import read_or_make_key

pytestmark = pytest.mark.embedded
SETTINGS = {"kyc.mirrors": '["mirror"]', "login.subject_key_file": '"subjects.key"'}
SAVE, PUT_BACK = ("recovery", "save-keys"), ("recovery", "restore-keys")


def persons(exchange):
    return PersonalData(exchange.config.data_dir, exchange.config.kyc.mirrors)


async def doctor(exchange):
    return " ".join((await exchange.output("doctor", "--only", "keys")).split())


@pytest.mark.parametrize("keys_first", [True, False])
async def test_after_the_loss_of_all_disks_only_erased_data_is_unreadable(tmp_path, keys_first):
    folder, backup, safe = tmp_path / "x", tmp_path / "backup", tmp_path / "safe"
    exchange = new_embedded_exchange(folder, SETTINGS)
    assert "ok keys.saved the keys have never been saved" in await doctor(exchange)
    names = "data/web-factors.key", "data/operations-factors.key", "subjects.key"
    keys = {name: read_or_make_key(folder / name) for name in names}
    async with started(exchange, "node-1", "node-2", "node-3"):
        for account in ("ACC1", "GONE"):
            persons(exchange).change(account, {"name": f"Owner of {account}"})
        await exchange.verb("backup", backup)
        assert "WARN keys.saved the keys have never been saved" in await doctor(exchange)
        await exchange.verb(*SAVE, safe)
        assert "ok keys.saved the keys were saved" in await doctor(exchange)
        erased = await exchange.command("compliance", "kyc", "erase", "GONE", "--yes")
        assert "the saved keys are older than this erasure" in erased.stderr
    leave_mark(exchange.config, mark := Erasure(1, ("GONE",), (), ()))
    assert "changed since: 1 personal data key, 1 erasure mark." in await doctor(exchange)
    assert (await exchange.verb(*PUT_BACK, safe))["written"] == [], "the erased key stays away"
    assert "outlast an erasure" in await exchange.refusal(*SAVE, backup / "keys")
    await exchange.verb(*SAVE, safe)
    assert safe.stat().st_mode & 0o777 == 0o600

    shutil.rmtree(folder)
    folder.mkdir()
    shutil.copy(backup / "exchange.toml", folder)
    assert "keys that this machine lacks" in await exchange.refusal(*SAVE, safe)
    steps = [(*PUT_BACK, safe), ("restore", backup, "--take-over", "--yes")]
    for words in steps if keys_first else reversed(steps):
        await exchange.verb(*words)
        is_missing = words[0] == "restore" and not keys_first
        assert ("WARN keys.saved no key opens" in await doctor(exchange)) == is_missing
    assert {name: read_or_make_key(folder / name) for name in names} == keys
    assert persons(exchange).read("ACC1").fields == {"name": "Owner of ACC1"}
    assert persons(exchange).read("GONE").fields == {}
    assert read_marks(exchange.config) == ([mark], [])
    await exchange.verb("compliance", "kyc", "repair")
    assert "ok keys.saved the keys were saved" in await doctor(exchange)


def test_certificates_and_the_keys_of_other_volumes_return_from_an_encrypted_file(tmp_path):
    folder, safe, secret = tmp_path / "x", tmp_path / "safe", tmp_path / "secret"
    assert verb("init", folder, "--tls", "--operator", "olga").returncode == 0
    assert verb("config", "backup-key", secret).returncode == 0
    read_or_make_key(factors := tmp_path / "web" / "web-factors.key")
    files = [factors, *load(folder).tls.certificates.iterdir()]
    before = [(each.read_bytes(), each.stat().st_mode) for each in files]
    words = safe, "--config", folder, "--include", factors.parent
    for _ in range(2):  # the public key is enough to replace the file
        assert verb(*SAVE, *words, "--key", f"{secret}.pub").returncode == 0
    for each in files:
        each.unlink()
    assert "is encrypted" in verb(*PUT_BACK, *words).stderr
    assert "does not decrypt" in verb(*PUT_BACK, *words, "--key", f"{secret}.pub").stderr
    assert verb(*PUT_BACK, *words, "--key", secret).returncode == 0
    assert [(each.read_bytes(), each.stat().st_mode) for each in files] == before


async def test_neither_command_overwrites_what_it_cannot_bring_back(tmp_path):
    exchange, other = (new_embedded_exchange(tmp_path / name) for name in "xy")
    safe, factors = tmp_path / "safe", exchange.config.data_dir / "web-factors.key"
    first = read_or_make_key(factors)
    await exchange.verb(*SAVE, safe)
    factors.unlink()
    second = read_or_make_key(factors)
    assert "lacks: web-factors.key" in await exchange.refusal(*SAVE, safe)
    assert "has another key" in await exchange.refusal(*PUT_BACK, safe)
    assert read_or_make_key(factors) == second
    (damaged := tmp_path / "damaged").write_bytes(safe.read_bytes()[:-1])
    for words in (SAVE, PUT_BACK):
        assert "has the keys of exchange" in await other.refusal(*words, safe)
        for wrong in (damaged, exchange.config.source):
            assert "damaged, or not written by" in await exchange.refusal(*words, wrong)
    factors.unlink()
    await exchange.verb(*PUT_BACK, safe)
    assert read_or_make_key(factors) == first


async def test_a_restore_in_an_empty_folder_first_brings_its_settings_back(tmp_path, monkeypatch):
    exchange = new_embedded_exchange(tmp_path / "x")
    secret, backup = tmp_path / "secret", tmp_path / "b.age"
    assert (await in_fiber(lambda: verb("config", "backup-key", secret))).returncode == 0
    async with started(exchange, "node-1", "node-2", "node-3"):
        await exchange.verb("backup", backup, "--encrypt", "--key", secret)
    (new := tmp_path / "new").mkdir()
    monkeypatch.chdir(new)
    words = "restore", backup, "--key", secret, "--yes"
    first = await in_fiber(lambda: verb(*words))
    assert (first.returncode, list(new.glob("data/*"))) == (1, [])
    assert (new / "exchange.toml").read_text() == exchange.config.source.read_text()
    assert (await in_fiber(lambda: verb(*words))).returncode == 0
    assert (new / "data" / "node-1").is_dir()
