"""A reader who types the commands of a page into terminals, and checks what they print."""

from __future__ import annotations

import contextlib
import importlib.util
import json
import os
import re
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from replicated_exchange.harness.deadlines import scaled
from support.guide_pages import INTERRUPT, Step, compare, edited, rewrite, steps_of

ROOT = Path(__file__).resolve().parents[2]
GUIDES = ROOT / "docs"
SHOWN_CHECKOUT = "/home/you/exchange"
"""Pages show this path in place of the reader's folder."""
_END = re.compile(r"\x1e(\d+) (.*)\n")
_PROGRESS = re.compile(
    r"^(?:waiting for (?:node-|gateway-|posttrade|a leader)|partition \d: (?:waiting|relay)"
    r"|sweep of \w+: \d+ %, ).*\n",
    re.MULTILINE,
)
_LATE = re.compile(r'^\{"event": "process_ready".*\n', re.MULTILINE)


def _has_late_processes(output: str) -> bool:
    """A person is slower than the processes that follow the ready line of `exchange up`."""
    late = re.search(r'"not_ready": (\[.*?\])', output)
    return late is not None and len(json.loads(late[1])) > len(_LATE.findall(output))


class Terminal:
    """A shell whose commands write into one pipe, and which outlives Ctrl-C."""

    def __init__(self, folder: Path, environment: dict[str, str], prefix: Sequence[str]) -> None:
        self.folder = folder
        self.exit_code: int | None = 0
        """Of the last command; None while it runs."""
        self._unread = b""
        lifeline, self._lifeline = os.pipe()
        self._shell = subprocess.Popen(
            [*prefix, "bash", "--norc"],
            cwd=folder,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=0,
            start_new_session=True,
            pass_fds=[lifeline],
        )
        os.close(lifeline)
        # The pipe closes when this process ends, also by a kill. The commands then end too.
        watch = f"( {{ trap '' INT; read -u {lifeline}; kill 0; }} & )"
        self._shell.stdin.write(f"{watch}; trap : INT; set -o pipefail\n".encode())

    def type(self, command: str) -> None:
        assert self.exit_code is not None, "the previous command still runs in this terminal"
        self.exit_code, self._unread = None, b""
        line = f'{{ {command}\n}} </dev/null; printf "\\036%s %s\\n" $? "$PWD"; disown -a\n'
        self._shell.stdin.write(line.encode())

    def interrupt(self) -> None:
        os.killpg(self._shell.pid, signal.SIGINT)

    def read(self, timeout_s: float, is_enough: Callable[[str], bool] = lambda _: False) -> str:
        """The next lines, up to the first that is enough, the command's end, or the timeout."""
        deadline_s, output = time.monotonic() + timeout_s, ""
        while self.exit_code is None and not is_enough(output):
            if b"\n" in self._unread:
                line, _, self._unread = self._unread.partition(b"\n")
                output += f"{line.decode()}\n"
                if end := _END.search(output):
                    self.exit_code, self.folder = int(end[1]), Path(end[2])
                    output = output[: end.start()]
                continue
            left_s = max(0.0, deadline_s - time.monotonic())
            if not select.select([self._shell.stdout], [], [], left_s)[0]:
                break
            data = self._shell.stdout.read(65536)
            assert data, f"the shell has ended:\n{output}"
            self._unread += data
        return output

    def close(self) -> None:
        self.read(scaled(30))
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()
        os.close(self._lifeline)


class Reader:
    """Terminals and copied values last from one page to the next, until `close`."""

    def __init__(self, folder: Path, *, rewrites: bool = False, timeout_s: float = 30.0) -> None:
        self.folder = folder
        self.environment = os.environ | {"PYTHONUNBUFFERED": "1"}  # as on a terminal
        self.environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.replacements = {SHOWN_CHECKOUT: str(folder)}
        """Texts of the page, and what the reader types in their place."""
        self._terminals: dict[str, Terminal] = {}
        self._rewrites, self._timeout_s = rewrites, scaled(timeout_s)

    def terminal(self, name: str) -> Terminal:
        if name not in self._terminals:
            self._terminals[name] = self.open_terminal(name)
        return self._terminals[name]

    def open_terminal(self, name: str) -> Terminal:
        return Terminal(self.folder, self.environment, ())

    def follow(self, page: Path) -> None:
        steps = steps_of(page)
        assert steps, f"{page} has no commands"
        different: list[tuple[Step, str]] = []
        try:
            for step in steps:
                if all(importlib.util.find_spec(module) for module in step.listed("needs")):
                    self._take(step, different)
        finally:
            rewrite(different)

    def _take(self, step: Step, different: list[tuple[Step, str]]) -> None:
        terminal = self.terminal(step.notes.get("terminal", "main"))
        if "file" in step.notes:
            (terminal.folder / step.notes["file"]).write_text("\n".join(step.shown) + "\n")
            return
        if "edit" in step.notes:
            path = terminal.folder / step.notes["edit"]
            path.write_text(edited(path.read_text(), step.shown))
            return

        deadline_s = time.monotonic() + (self._timeout_s if "eventually" in step.notes else 0)
        while True:
            output = self._run(step, terminal)
            copied = compare(step, output)
            if copied is not None or time.monotonic() > deadline_s:
                break
            time.sleep(0.1)
        printed = f"{step.place}: {step.command}\n--- it printed:\n{output}"
        wanted = "runs" if self._runs_on(step) else "fails" if "fails" in step.notes else "succeeds"
        found = {None: "runs", 0: "succeeds"}.get(terminal.exit_code, "fails")
        assert found == wanted, f"{printed}--- its exit code is {terminal.exit_code}"
        if copied is None and self._rewrites:
            different.append((step, output))
        else:
            assert copied is not None, f"{printed}--- the page shows:\n" + "\n".join(step.shown)
            self.replacements |= copied

    @staticmethod
    def _runs_on(step: Step) -> bool:
        return "keeps running" in step.notes or not step.command

    def _run(self, step: Step, terminal: Terminal) -> str:
        def as_shown(output: str) -> str:
            output = _LATE.sub("", _PROGRESS.sub("", output))  # lines of a slow start
            return output.replace(str(self.folder), SHOWN_CHECKOUT)

        def is_shown(output: str) -> bool:
            if not self._runs_on(step) or _has_late_processes(output):
                return False
            return compare(step, as_shown(output)) is not None

        if step.command == INTERRUPT:
            terminal.interrupt()
        elif step.command:
            shown = "|".join(map(re.escape, self.replacements))
            terminal.type(re.sub(shown, lambda text: self.replacements[text[0]], step.command))
        return as_shown(terminal.read(self._timeout_s, is_shown))

    def close(self) -> None:
        for terminal in self._terminals.values():
            if terminal.exit_code is None:
                terminal.interrupt()
        for terminal in self._terminals.values():
            terminal.close()
        for socket in self.folder.rglob("data/run/up.sock"):  # of `exchange up --detach`
            subprocess.run(
                [sys.executable, "-m", "replicated_exchange", "down", socket.parents[2]],
                check=False,
            )
