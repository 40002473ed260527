"""A listing and a member to append to exchange.toml, and their first trade."""

from __future__ import annotations

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols.fix import FixMessage

NEW: str = """
[[instruments]]
symbol = "NEWCO"
reference_price = "25.00"

[[accounts]]
account = "ACC77"
firm = "NEWFIRM"

[[fix_sessions]]
comp_id = "MEMBER77"
account = "ACC77"

[[ouch_users]]
username = "OUCH77"
account = "ACC77"
"""


async def reports_of_a_trade(local) -> list[tuple[str | None, str | None]]:
    """ExecType(150) and OrdStatus(39) that the new member hears when it trades with itself."""
    reports: list[FixMessage] = []
    address = local.config.addresses.fix[0]
    client = FixClient(address, "MEMBER77", lambda message, _: reports.append(message))
    await client.start()
    for side in ("1", "2"):
        client.send("D", new_order_single(f"N{side}", "NEWCO", side, 100, price="25.00"))
    await wait_for(lambda: len(reports) >= 4, "both orders are filled", 20)
    await client.stop()
    return [(report.get(150), report.get(39)) for report in reports]
