"""The faults that an operator can make a FIX or web session meet on a test exchange.

The state machine keeps none of them. It checks a Provoke and passes it to the session's gateway,
which decides whether this is a test exchange. See docs/use/fault-injection.md.
"""

from __future__ import annotations

from enum import StrEnum
from shlex import quote
from typing import Final, NamedTuple

from replicated_exchange.oms.state.reference_data import (
    HIGHEST_QUANTITY,
    Account,
    SessionDefinition,
)
from replicated_exchange.oms.state.users import web_session

COUNTERPARTY: Final = Account("TESTPARTY", "TESTPARTY", HIGHEST_QUANTITY, 2**62)
"""The house account on the other side of each provoked fill."""
COUNTERPARTY_SESSION: Final = SessionDefinition(web_session("TESTPARTY"), "TESTPARTY")
"""A web session, because exchange.toml does not have to list those."""

COUNT_MAX: Final = 1_000
DELAY_MAX_MS: Final = 600_000
SILENCE_MAX_S: Final = 86_400
TEXT_MAX: Final = 200
USUAL_CODE: Final = -1
REQUESTS: Final = {"order": "DE", "cancel": "FK", "replace": "G"}
"""The subjects of a rejection, with their MsgTypes."""
WEB_REJECTIONS: Final = {
    403: ("", 3),
    422: ("", USUAL_CODE),
    429: ("business", 8),
    503: ("business", 4),
}
"""The log has a rejection in the terms of FIX. These are the variant and code of an HTTP status."""


class FaultName(StrEnum):
    """The verbs of `exchange sim provoke`."""

    REJECT = "reject"
    DELAY = "delay"
    GAP = "gap"
    RESEND_REQUEST = "resend-request"
    DISCONNECT = "disconnect"
    FILL = "fill"
    CANCEL = "cancel"
    DUPLICATE = "duplicate"
    GARBLE = "garble"
    SILENCE = "silence"
    TEST_REQUEST = "test-request"
    CLEAR = "clear"


class Fault(NamedTuple):
    """The fields of Provoke and FaultOrdered that describe the fault."""

    name: str
    variant: str = ""
    times: int = 1
    """The number of messages that it affects."""
    amount: int = 0
    """The code of a rejection, milliseconds of a delay, seconds of a silence, or shares of a fill
    (0: all that are open)."""
    subject: str = ""
    """The request that is rejected, the ClOrdID of a fill or cancel ("": the newest open order), or
    "order" for a disconnect that waits for one."""
    text: str = ""


class _Form(NamedTuple):
    """The values that a fault accepts, and their options."""

    variants: tuple[str, ...] = ("",)
    times_max: int = 1
    amount: str = ""
    amounts: range = range(1)
    subjects: tuple[str, ...] | None = ("",)
    """None: a ClOrdID."""
    has_text: bool = False


_FORMS: Final[dict[str, _Form]] = {
    FaultName.REJECT: _Form(
        ("", "business", "session-level"),
        COUNT_MAX,
        "--code",
        range(USUAL_CODE, 100),
        tuple(REQUESTS),
        has_text=True,
    ),
    FaultName.DELAY: _Form(("",), COUNT_MAX, "--ms", range(1, DELAY_MAX_MS + 1)),
    FaultName.GAP: _Form(("", "reports"), COUNT_MAX),
    FaultName.RESEND_REQUEST: _Form(("", "received"), COUNT_MAX),
    FaultName.DISCONNECT: _Form(("", "logout"), subjects=("", "order"), has_text=True),
    FaultName.FILL: _Form(("", "next"), 1, "--quantity", range(HIGHEST_QUANTITY + 1), None),
    FaultName.CANCEL: _Form(subjects=None),
    FaultName.DUPLICATE: _Form(("", "poss-resend"), COUNT_MAX),
    FaultName.GARBLE: _Form(times_max=COUNT_MAX),
    FaultName.SILENCE: _Form(amount="--seconds", amounts=range(1, SILENCE_MAX_S + 1)),
    FaultName.TEST_REQUEST: _Form(),
    FaultName.CLEAR: _Form(),
}
_OF_THE_WEB: Final = (
    *(FaultName.FILL, FaultName.CANCEL, FaultName.REJECT),
    *(FaultName.DELAY, FaultName.DISCONNECT, FaultName.CLEAR),
)


def fault_problem(fault: Fault) -> str:
    """Why no gateway can produce this fault; "" if it is valid."""
    form = _FORMS.get(fault.name)
    if form is None:
        return f"there is no fault {fault.name!r}: use one of {', '.join(_FORMS)}"
    is_subject = form.subjects is None or fault.subject in form.subjects
    if fault.variant not in form.variants or not is_subject or (fault.text and not form.has_text):
        return f"`exchange sim provoke {fault.name} --help` lists the options of this fault"
    if not 1 <= fault.times <= form.times_max:
        return f"--count {fault.times} is not between 1 and {form.times_max:,}"
    if fault.amount not in form.amounts:
        return f"{form.amount or 'the amount'} {fault.amount} is out of range: see --help"
    for option, text in (("--text", fault.text), ("--order", fault.subject)):
        if len(text) > TEXT_MAX or not (text.isascii() and text.isprintable()):
            return f"{option} takes at most {TEXT_MAX} printable ASCII characters"
    return ""


def web_status(fault: Fault) -> int:
    """The HTTP status of a rejection; 0 if it has none."""
    terms = fault.variant, fault.amount
    return next((status for status, each in WEB_REJECTIONS.items() if each == terms), 0)


def web_problem(fault: Fault) -> str:
    """Why a web account cannot meet a valid fault; "" if it can."""
    if fault.name not in _OF_THE_WEB:
        return f"only a FIX session can meet {fault.name}: an account has {', '.join(_OF_THE_WEB)}"
    if fault.name == FaultName.REJECT and not web_status(fault):
        return "--code, --business and --session-level are for FIX: give an account --status"
    if fault.name == FaultName.DISCONNECT and fault.variant and fault.subject:
        return "an account loses its answer without a word: give --logout or --after-order"
    return ""


def fault_text(session: str, fault: Fault) -> str:
    """A valid fault as it is typed after `exchange sim provoke`."""
    form, words = _FORMS[fault.name], [fault.name, session]
    if fault.subject and form.subjects is None:
        words += ["--order", fault.subject]
    elif fault.subject:
        words += ["--of", fault.subject] if fault.name == FaultName.REJECT else ["--after-order"]
    is_of_web = fault.name == FaultName.REJECT and session.startswith(web_session(""))
    if is_of_web and fault.amount != USUAL_CODE and (status := web_status(fault)):
        words += ["--status", str(status)]
        fault = fault._replace(variant="", amount=USUAL_CODE)
    if fault.variant:
        words.append(f"--{fault.variant}")
    if form.amount and fault.amount != (USUAL_CODE if fault.name == FaultName.REJECT else 0):
        words += [form.amount, str(fault.amount)]
    if fault.times != 1:
        words += ["--count", str(fault.times)]
    if fault.text:
        words += ["--text", fault.text]
    return " ".join(map(quote, words))
