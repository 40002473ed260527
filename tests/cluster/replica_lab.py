"""A replica of the exchange, and the frames and orders of its log."""

from replicated_exchange.cluster.codec import (
    START_SHARD,
    ClientFrame,
    encode_batch,
    pack_commands,
)
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import (
    CommandKind,
    EnterOrder,
    LoadReferenceData,
    SetTradingState,
)
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition
from replicated_exchange.oms.version import RULES_VERSION

REFERENCE_DATA = LoadReferenceData(
    CommandKind.LOAD_REFERENCE_DATA,
    (Instrument("AAPL", 1, 100, 1, 1_000_000, 1000, 1_000_000),),
    (Account("ACC1", "FIRM1", 1_000_000, 10**15),),
    (SessionDefinition("CLIENT1", "ACC1"),),
)


def order(number: int) -> EnterOrder:
    return EnterOrder(
        CommandKind.ENTER_ORDER, "CLIENT1", number, "", f"o{number}", "AAPL", 1, 2, 0, 10, 990_000
    )


class Log:
    """Applies frames one entry at a time."""

    def __init__(self, shard: int = 0) -> None:
        self.replica = Replica(ExchangeService())
        self.index = 0
        if shard:
            self.apply(ClientFrame("", 0, 0, pack_commands([(START_SHARD, shard)])))
        trading = SetTradingState(CommandKind.SET_TRADING_STATE, "", 2, "")
        self.apply(ClientFrame("", 0, 0, pack_commands([REFERENCE_DATA, trading])))

    def apply(self, *frames: ClientFrame, time_ns: int = 1_000):
        self.index += 1
        return self.replica.apply(self.index, 1, encode_batch(time_ns, list(frames), RULES_VERSION))


def frame(incarnation: int, first: int, *commands) -> ClientFrame:
    return ClientFrame("fix-1", incarnation, first, pack_commands(list(commands)))
