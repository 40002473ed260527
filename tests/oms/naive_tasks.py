"""Commands of operators that wait for each other: a part of naive_exchange.py.

In an exchange as small as the oracle's, only a corporate action outlasts its entry: it keeps the
ledger until the open orders of its instrument are canceled. The budget of an entry is ignored.
"""

from __future__ import annotations

LEDGER, EVERY = ("ledger",), ""
CONTINUES, STARTS, ENDED = 1, 2, 3


class NaiveTasks:
    """`tasks` has the open ones, the oldest first. A task that was carried out has no command."""

    def in_turn(self, command):
        needs = self.needs_of(*command)
        if self.has_needs(needs, self.tasks):
            count = len(self.actions)
            events, task = self.carry_out(command), self.rest_of_action(count)
        else:
            events, task = [], {"needs": needs, "command": command, "sweeps": self.sweeps(*command)}
        if task:
            self.last_task += 1
            self.tasks.append(task | {"number": self.last_task})
            events = [*events, (150, "", self.last_task, CONTINUES)]
        return events

    def continue_tasks(self, events):
        """Return the events that are concluded, and those after the last command that started."""
        concluded = []
        for task in list(self.tasks):
            earlier = self.tasks[: self.tasks.index(task)]
            if task["command"] and self.has_needs(task["needs"], earlier):
                count = len(self.actions)
                events += [(150, "", task["number"], STARTS), *self.carry_out(task["command"])]
                concluded, events = concluded + self.conclude(events), []
                task.update(self.rest_of_action(count) or {"command": None, "symbol": None})
            if not task["command"] and not self.is_being_emptied(task["symbol"]):
                self.tasks.remove(task)
                events.append((150, "", task["number"], ENDED))
        return concluded, events

    def awaits_all_accounts(self):
        """No marks are taken while a command waits that may visit every account."""
        return any(task.get("sweeps") and task["command"] for task in self.tasks)

    def sweeps(self, kind, *fields):
        """Corporate actions, busts, the terms of securities, locates, and a new listing."""
        lists_again = kind == 50 and fields[0] == 0 and self.has_ended(fields[2])
        return kind in (37, 41, 42, 51, 52, 54, 100) or lists_again

    def rest_of_action(self, count_before):
        for action in self.actions[count_before:]:
            if self.is_being_emptied(action["symbol"]):
                return {"needs": {LEDGER}, "command": None, "symbol": action["symbol"]}
        return None

    def is_being_emptied(self, symbol):
        if any(each["reason"] == 29 and each["symbol"] == symbol for each in self.requests):
            return True
        return self.has_ended(symbol) and any(order["symbol"] == symbol for order in self.live)

    def has_ended(self, symbol):
        return bool(self.instruments.get(symbol, {}).get("ended"))

    def has_needs(self, needs, earlier):
        taken = {need for task in earlier for need in task["needs"]}
        ours, theirs = needs - {LEDGER}, taken - {LEDGER}
        return not (needs & taken or (ours and theirs and EVERY in ours | theirs))

    def needs_of(self, kind, *fields):
        """LEDGER and symbols. docs/internals/state-machine.md, "Commands of operators"."""
        if kind in (32, 40):
            return {EVERY}
        if kind in (31, 34):
            return {fields[0]}
        if kind == 200:
            return {row[0] for row in fields[0]}
        if kind in (41, 45):
            return {LEDGER, EVERY}
        if kind in (46, 48, 51, 52) or (kind == 47 and fields[1] <= 0):
            return {LEDGER}
        if kind == 42:
            return {LEDGER, *(side[5] for side in fields[0])}
        if kind == 50 and fields[0] == 0 and self.has_ended(fields[2]):
            return {LEDGER, fields[2]}
        named = {37: fields[:1], 54: fields[:2], 100: fields[:3:2]}
        return {LEDGER, *filter(None, named[kind])} if kind in named else set()
