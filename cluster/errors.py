"""Why a client, a reader or a tool is not served, or a node no longer serves."""

from __future__ import annotations

import errno
import os
from collections.abc import Collection, Iterable
from typing import Final

from replicated_exchange.cluster.codec import NO_HASH, NO_ROOM, Refusal

NOT_LEADING: Final = "is not the leader"
NO_NODE_ANSWERS: Final = "no node answers: is the exchange up?"
RUNBOOK: Final = "docs/operate/runbooks-outages.md, A command stops all nodes"


class JournalError(Exception):
    """The journal cannot be trusted or continued; the text gives file, place, fault and remedy."""


class Unreachable(Exception):
    """A node, or every node, does not answer."""


class NotListening(Unreachable):
    """Nothing listens at a node's address, so the node is simply down."""


class InvalidCommand(Unreachable):
    """No node takes a command, because a value has the wrong type or size. Nothing has changed.
    Its cause is a ValueError, as for the other refusals among the exceptions of its base class."""


class NoQuorum(Exception):
    """Nodes answer, but there is no leader that can commit."""


class QueryRefused(ValueError):
    """A node has refused a query for a cause by which callers decide."""


class NotLeading(QueryRefused):
    """A node has refused a query that only the leader answers. Ask the new leader."""


class NoHash(QueryRefused):
    """A node has no state hash at a mark."""


class NoRoom(QueryRefused):
    """A node's disk has no room for a snapshot."""


class UnknownName(QueryRefused):
    """A query names a firm, an account, a session or an instrument that does not exist."""


class UnknownQuery(QueryRefused):
    """A node lacks a query, because of its release or its settings."""


class ClientRefused(Exception):
    """The cluster refused a client or a reader. `code` is for programs, the text for people."""

    def __init__(self, text: str, code: Refusal = Refusal.OTHER) -> None:
        super().__init__(text)
        self.code = code

    @property
    def lacks_event(self) -> bool:
        """Whether the next event is deleted or damaged, so that only another source has it."""
        return self.code in (Refusal.NOT_KEPT, Refusal.UNREADABLE)


class EntryFailed(Exception):
    """A node has stopped, because it cannot apply a log entry. The text names its commands."""


class NodeRemoved(Exception):
    """A node has stopped, because it is no longer a member."""


class Superseded(Exception):
    """A promotion of the other site has ended this node's history; the text says what to do."""


def are_all_down(problems: Iterable[object]) -> bool:
    return all(isinstance(each, NotListening) for each in problems)


def no_node_answers(problems: Collection[object]) -> str:
    """The sentence for Unreachable. It has each node's problem, unless all are simply down."""
    if are_all_down(problems):
        return NO_NODE_ANSWERS
    return f"{NO_NODE_ANSWERS} {'; '.join(map(str, problems))}"


def refused_query(sentence: str) -> ValueError:
    """The nodes of all releases refuse a query with a sentence alone. Only this function reads it,
    so that callers decide by the class of the error."""
    if NOT_LEADING in sentence:
        return NotLeading(sentence)
    if NO_HASH in sentence:
        return NoHash(sentence)
    if NO_ROOM in sentence or os.strerror(errno.ENOSPC) in sentence:
        return NoRoom(sentence)
    if sentence.startswith("there is no "):
        return UnknownName(sentence)
    if sentence.startswith("unknown node query"):
        return UnknownQuery(sentence)
    return ValueError(sentence)
