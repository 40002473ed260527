"""`/v1/firm` over all partitions. Home has the limits; cash, results and their use are sums."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from replicated_exchange.gateway.http.endpoint import Call
from replicated_exchange.gateway.web.partitions.kill_switch import each_action_once, set_everywhere
from replicated_exchange.gateway.web.partitions.links import Link, Links, away, from_all
from replicated_exchange.gateway.web.v1.firm import FirmChange, FirmHandlers
from replicated_exchange.gateway.web.v1.firm_models import FirmOutcome
from replicated_exchange.oms.commands import HOME, UseKillSwitch
from replicated_exchange.oms.queries.partition_sums import FIRM_TOTALS, Row, firm_or_account


class PartitionedFirmHandlers(FirmHandlers):
    """A view needs all partitions. The kill switch needs only one."""

    def __init__(self, links: Links) -> None:
        super().__init__(links[HOME].entry)
        self._links = links

    async def _read(self, call: Call, view: str, *values: str | int) -> Any:
        if missing := self._links.missing():
            raise away(missing)
        parts = await self._parts(call, view, *values)
        if view == "firm":
            return firm_or_account(parts)
        if view == "actions":
            return each_action_once(parts)
        if view == "accounts" and values[3:] == (1,):
            return await self._called(call, parts, int(values[2]))
        if behind := [n for n, part in enumerate(parts) if part["next"] != parts[HOME]["next"]]:
            raise away(behind)  # it has yet to learn of a new account
        if view == "totals":
            return FIRM_TOTALS(parts)
        rows: dict[str, list[Row]] = {row["account"]: [] for row in parts[HOME]["accounts"]}
        for row in (row for part in parts for row in part["accounts"]):
            rows.get(row["account"], []).append(row)
        return parts[HOME] | {"accounts": [*map(firm_or_account, rows.values())]}

    async def _parts(self, call: Call, view: str, *values: str | int) -> list[Any]:
        return await from_all(self._links, lambda x: self._read_at(x.entry, call, view, *values))

    async def _called(self, call: Call, parts: Sequence[Row], limit: int) -> Row:
        """A partition lists the accounts that have a call there, so each is read again from all."""
        names = sorted({row["account"] for part in parts for row in part["accounts"]})
        has_more = len(names) > limit or any(part["next"] for part in parts)
        twice = sum(len(part["accounts"]) for part in parts) - len(names)
        pages = [await self._read(call, "accounts", name, "", 1) for name in names[:limit]]
        return {
            "total": sum(part["total"] for part in parts) - twice,
            "accounts": [row for page in pages for row in page["accounts"]],
            "next": names[:limit][-1] if has_more else "",
        }

    async def _change(self, command: FirmChange) -> FirmOutcome:
        link: Link = self._links[HOME]
        if isinstance(command, UseKillSwitch):
            if not command.symbol:
                return await set_everywhere(
                    self._links, command.status, lambda x: self._change_at(x.entry, command)
                )
            link = await self._links.find(command.symbol)
        with link.naming():
            return await self._change_at(link.entry, command)
