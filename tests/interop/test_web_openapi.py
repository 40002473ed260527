"""The OpenAPI files are valid, and the gateway does what they say: judged by schemathesis."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.web_lab import web_lab

pytestmark = pytest.mark.interop
pytest.importorskip("schemathesis")
validator = pytest.importorskip("openapi_spec_validator")

NO_RATE_LIMIT = {"web.requests_per_minute": "1000000", "web.burst": "100000"}
NOT_JUDGED = "positive_data_acceptance,use_after_free"
"""An order that fits the schema can break a trading rule, and a canceled order can be read."""
REFUSALS = """
[checks.negative_data_rejection]
expected-statuses = [400, 401, 403, 404, 405, 406, 409, 413, 415, 422, 428, 429, "5xx"]
"""
"""Its own list lacks 413, with which a body above the size limit is refused."""


@pytest.mark.parametrize("version", ["v1", "v2"])
def test_generated_requests_get_the_defined_answers(tmp_path: Path, version: str) -> None:
    async def run() -> None:
        async with web_lab(tmp_path, NO_RATE_LIMIT) as lab:
            ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")
            # Lists, books and candles must have rows, or their schemas are not judged.
            for key, side, quantity in ((bob, "SELL", 300), (ann, "BUY", 100)):
                order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": "100.05"}
                assert (await lab.ask(key, "POST", "/v1/orders", order)).status == 201
            path = f"/{version}/openapi.json"
            validator.validate((await lab.ask(None, "GET", path)).body)
            command = [str(Path(sys.executable).with_name("schemathesis")), "run", lab.url(path)]
            command += ["--checks", "all", "--exclude-checks", NOT_JUDGED]
            command += ["--max-examples", "25", "--seed", "1", "--no-color"]
            for name, value in ann.headers.items():
                command += ["--header", f"{name}: {value}"]
            done = await asyncio.to_thread(
                subprocess.run, command, cwd=tmp_path, capture_output=True, text=True, timeout=900
            )
            print(done.stdout[-1_500:])
            assert done.returncode == 0, done.stdout + done.stderr
            log = lab.exchange.config.data_dir / "log" / "gateway-web-1.log"
            # aiohttp logs invalid HTTP with a traceback; none may pass through our code.
            assert not re.search(r'File ".*/gateway/', log.read_text())

    (tmp_path / "schemathesis.toml").write_text(REFUSALS)
    asyncio.run(run())
