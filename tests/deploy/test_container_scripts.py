"""The image's entry point and health check, with a script in the place of the program."""

import os
import subprocess
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from replicated_exchange.harness.deadlines import scaled

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"


def environment(folder, **programs):
    for name, text in programs.items():
        (folder / name).write_text(f'#!/bin/sh\necho "$@" >> {folder}/{name}.calls\n{text}\n')
        (folder / name).chmod(0o755)
    return os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "TMPDIR": str(folder)}


def calls(folder, name="exchange"):
    path = folder / f"{name}.calls"
    return path.read_text().splitlines() if path.exists() else []


def until(holds):
    deadline_s = time.monotonic() + scaled(10)
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.01)


def health(folder):
    env = environment(folder, python="exit 1")
    return subprocess.run(
        [DEPLOY / "healthcheck"], env=env, capture_output=True, text=True, check=False
    )


@contextmanager
def container(folder, program, *words, stays="1"):
    env = environment(folder, exchange=program) | {"EXCHANGE_STAY": stays}
    with subprocess.Popen([DEPLOY / "entrypoint", *words], env=env) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.mark.parametrize(("code", "verb"), [(0, "node"), (0, "run node"), (1, "up")])
def test_a_process_that_must_not_run_stays_down_and_unhealthy(tmp_path, code, verb):
    with container(tmp_path, f"exit {code}", *verb.split()) as process:
        until(lambda: f"code {code}. It stays down" in health(tmp_path).stdout)
        assert health(tmp_path).returncode == 1
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(1.2)
    assert calls(tmp_path) == [verb]


def test_a_refusal_is_shown_and_tried_again_and_a_stop_reaches_the_process(tmp_path):
    first = f"[ -e {tmp_path}/once ] || {{ touch {tmp_path}/once; exit 2; }}"
    serves = f"trap 'exit 7' TERM; touch {tmp_path}/runs; while :; do sleep 0.05; done"
    with container(tmp_path, f"{first}; {serves}", "gateway", "fix") as process:
        until(lambda: "code 2. It starts again in 1 s" in health(tmp_path).stdout)
        until((tmp_path / "runs").exists)
        assert "has ended" not in health(tmp_path).stdout
    assert (process.returncode, calls(tmp_path)) == (7, ["gateway fix"] * 2)


@pytest.mark.parametrize(("verb", "stays"), [("restore", "1"), ("node", "")])
def test_a_command_and_a_container_without_the_variable_end_with_the_code(tmp_path, verb, stays):
    with container(tmp_path, "exit 2", verb, stays=stays) as process:
        assert process.wait(scaled(10)) == 2


class Pages(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/healthz" else 503)
        self.end_headers()


def test_python_starts_only_if_the_noted_urls_do_not_prove_health(tmp_path):
    (pid := tmp_path / "node-1.pid").touch()
    os.utime(pid, (0, 0))

    def suffices(*urls):
        (tmp_path / "health").write_text("".join(f"{line}\n" for line in (tmp_path, *urls)))
        before = len(calls(tmp_path, "python"))
        is_healthy = health(tmp_path).returncode == 0
        assert len(calls(tmp_path, "python")) - before == (not is_healthy)
        return is_healthy

    with ThreadingHTTPServer(("127.0.0.1", 0), Pages) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/healthz"
        assert suffices(url, url)
        assert not suffices()
        assert not suffices(url, url.replace("healthz", "other"))
        assert not suffices(url.replace("http", "https"))
        os.utime(pid, (time.time() + 60,) * 2)
        assert not suffices(url)
        os.utime(pid, (0, 0))
        server.shutdown()
    assert not suffices(url)
