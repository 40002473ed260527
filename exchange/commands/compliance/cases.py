"""alerts: work the case of an alert, export it, and be notified of new ones."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.exchange.commands.compliance.alerts import (
    alerts,
    as_usage,
    ask_alerts,
    no_such_alert,
    refuse_unknown,
    selection,
    selection_options,
    status_text,
    submit,
    warn_of_gaps,
)
from replicated_exchange.exchange.commands.dates import trade_calendar
from replicated_exchange.exchange.commands.nodes import operator_name, reason
from replicated_exchange.exchange.commands.options import PATH, Failed, acting_verb, reraised
from replicated_exchange.exchange.commands.users.notifications import record_destination
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.alert_reader import AlertReader
from replicated_exchange.exchange.terminal.output import counted, report
from replicated_exchange.oms.operators.cases import (
    FORMATS,
    OUTCOMES,
    UNCONFIRMED,
    CaseStep,
    case_command,
    selection_text,
)
from replicated_exchange.posttrade.consumer import Unavailable

if TYPE_CHECKING:
    from replicated_exchange.posttrade.surveillance.answers import AlertQuestion, StepOutcome

_alerts_argument = click.argument("alert_ids", metavar="ALERT...", nargs=-1, required=True)


def _work(config: Config, step: CaseStep, alert_ids: Sequence[str], value: str = "") -> None:
    """Take one step in each case, or in none if one of them does not allow it."""
    text, zone = reason().strip(), trade_calendar(config).zone
    asked: AlertQuestion = {
        "step": step,
        "value": value,
        "text": text,
        "operator": operator_name(config),
    }
    with as_usage():
        commands = {each: case_command(step, each, value, text) for each in alert_ids}
    found: dict[str, StepOutcome] = {}
    for each in commands:
        question: AlertQuestion = {"id": each, **asked}
        found[each] = ask_alerts(config, "step", **question)
    for alert_id, before in found.items():
        if before["alert"] is None:
            raise no_such_alert(alert_id)
        if before["problem"]:
            raise Failed(f"{before['problem']}; nothing was changed")
    if new := [each for each in commands if not found[each]["is_done"]]:
        submit(config, [commands[each] for each in new])
    for each in new:
        again: AlertQuestion = {"id": each, "after": found[each]["event_seq"], **asked}
        after = ask_alerts(config, "step", **again)
        found[each] = after if after["alert"] else found[each]
    if problems := [each["problem"] for each in found.values() if each["problem"]]:
        raise Failed(f"a colleague was faster: {'; '.join(problems)}")

    def line(after: StepOutcome) -> str:
        if not after["is_done"]:
            return UNCONFIRMED
        assert after["alert"] is not None, "an unknown alert was refused above"
        return "the note is added" if step is CaseStep.NOTE else status_text(after["alert"], zone)

    rows = [each["alert"] for each in found.values() if each["alert"]]
    facts: dict[str, object] = {"alerts": rows}
    if step is CaseStep.CLOSE:
        facts["closed"] = {each["id"]: each["closed"] for each in rows}
    report(facts, *(f"{alert_id}: {line(after)}" for alert_id, after in found.items()))


def _use_as_reason(text: str) -> None:
    """The audit trail shows the text of a step as its reason."""
    click.get_current_context().meta["reason"] = text


@acting_verb(alerts, "take", "exchange compliance alerts take layering-4711")
@_alerts_argument
def take(config: Config, alert_ids: Sequence[str]) -> None:
    """Become the owner of alerts that have none."""
    _work(config, CaseStep.TAKE, alert_ids)


@acting_verb(alerts, "assign", "exchange compliance alerts assign layering-4711 cleo")
@click.argument("alert_id", metavar="ALERT")
@click.argument("owner", required=False)
@click.option("--remove", is_flag=True, help="Leave the alert without an owner.")
def assign(config: Config, alert_id: str, owner: str | None, remove: bool) -> None:
    """Give an alert to a compliance officer, in place of its present owner."""
    if remove == bool(owner):
        raise click.UsageError("name the new owner, or else give --remove")
    _work(config, CaseStep.ASSIGN, [alert_id], owner or "")


@acting_verb(alerts, "note", "exchange compliance alerts note layering-4711 'asked the firm'")
@click.argument("alert_id", metavar="ALERT")
@click.argument("text")
def note(config: Config, alert_id: str, text: str) -> None:
    """Add a note to the case of an alert.

    TEXT is one line. It stays in the log for good, so keep personal data out of it.
    """
    if reason():
        raise click.UsageError("a note needs no --reason: put all into TEXT")
    _use_as_reason(text)
    _work(config, CaseStep.NOTE, [alert_id])


@acting_verb(
    alerts,
    "close",
    "exchange compliance alerts close layering-4711 --outcome reported --reason 'case 17'",
)
@_alerts_argument
@click.option("--outcome", type=click.Choice(OUTCOMES), help="The result of the review.")
def close(config: Config, alert_ids: Sequence[str], outcome: str | None) -> None:
    """Close alerts with an outcome and a reason.

    The log keeps your name, the time, the outcome and the reason. --reason is required.
    """
    if not reason().strip():
        raise click.UsageError("add --reason with the result of the review")
    _work(config, CaseStep.CLOSE, alert_ids, outcome or "")


@acting_verb(alerts, "reopen", "exchange compliance alerts reopen layering-4711 --reason 'again'")
@_alerts_argument
def reopen(config: Config, alert_ids: Sequence[str]) -> None:
    """Open closed alerts again.

    They keep their owner, and their history keeps the closing. --reason is required.
    """
    if not reason().strip():
        raise click.UsageError("add --reason with the cause for reopening")
    _work(config, CaseStep.REOPEN, alert_ids)


@acting_verb(alerts, "export", "exchange compliance alerts export layering-4711 -o case.json")
@click.argument("alert_id", metavar="[ALERT]", required=False)
@click.option("-o", "--output", type=PATH, required=True, help="A new file.")
@click.option(
    "--format", "file_format", type=click.Choice(FORMATS), help="[default: the file's ending]"
)
@selection_options
def export(
    config: Config, alert_id: str | None, output: Path, file_format: str | None, **options: Any
) -> None:
    """Write a case, or a list of alerts, to a file that only you can read.

    A case has the alert, its evidence and its history. Without ALERT, the options select alerts as
    those of `list` do. The audit trail records each export before the file is written.
    """
    file_format = file_format or output.suffix.lower().removeprefix(".")
    if file_format not in FORMATS:
        raise click.UsageError("let the file end in .json or .csv, or give --format")
    if alert_id and any(options.values()):
        raise click.UsageError("name one alert, or else select a list with options")
    if output.exists() or not output.absolute().parent.is_dir():
        raise Failed(f"{output} cannot be created: give a new name in an existing folder")
    selected: AlertQuestion = {"id": alert_id} if alert_id else selection(config, **options)
    asked: AlertQuestion = {
        **selected,
        "format": file_format,
        "zone": str(trade_calendar(config).zone),
    }
    found = ask_alerts(config, "export", **asked)
    if alert_id and found["text"] is None:
        raise no_such_alert(alert_id)
    if not alert_id:
        if not found["total"]:
            refuse_unknown(config, selected)
        _use_as_reason(selection_text(selected, reason().strip()))
    with as_usage():
        command = case_command(CaseStep.EXPORT, alert_id or "", file_format, reason().strip())
    submit(config, [command])
    if alert_id:  # the history in the file ends with this export
        found = ask_alerts(config, "export", **asked)
    assert found["text"] is not None, "only an unknown alert has no text"
    try:
        write_file(output, found["text"].encode(), PRIVATE, is_new=True)
    except OSError as error:
        raise Failed(f"{output} was not written: {error.strerror}") from error
    warn_of_gaps(config, found)
    count = 1 if alert_id else found["total"]
    what = f"the case {alert_id}" if alert_id else counted(count, "alert")
    report({"file": str(output), "total": count}, f"wrote {what} to {output}")


@acting_verb(alerts, "notify", "exchange compliance alerts notify cleo cleo@example.com")
@click.argument("user")
@click.argument("address")
@click.option("--code", help="Confirm a mail address with the code that it has got.")
@click.option("--remove", is_flag=True, help="Send nothing more to this address.")
def notify(config: Config, user: str, address: str, code: str | None, remove: bool) -> None:
    """Notify a compliance officer of each new alert.

    ADDRESS is a mail address or the URL of a webhook. `exchange users notifications list` shows
    all destinations.
    """

    def ask(action: str, **arguments: Any) -> dict[str, Any]:
        with reraised(Unavailable, Failed), reraised(ValueError, Failed):
            return AlertReader(config).notifications(action, {"user": user, **arguments})

    if code and remove:
        raise click.UsageError("give either --code or --remove")
    own = ask("overview")["destinations"]
    known = next((each for each in own if each["address"].lower() == address.lower()), None)
    if known is None and (code or remove):
        raise Failed(f"{user} has no destination {address}: add it without --code and --remove")
    if known is None:
        channel = "WEBHOOK" if "://" in address else "MAIL"
        facts = ask("add_destination", channel=channel, address=address)
        with ExitStack() as undo:
            undo.callback(ask, "delete_destination", destination=facts["destinationId"])
            record_destination(config, user, "added", facts["destinationId"])
            undo.pop_all()
    elif remove:
        record_destination(config, user, "removed", known["destinationId"])
        ask("delete_destination", destination=known["destinationId"])
        report({"removed": known["destinationId"]}, f"{address} is no longer notified")
        return
    elif code:
        facts = ask("confirm", destination=known["destinationId"], code=code)
    elif known["status"] == "UNCONFIRMED":
        facts = ask("send_code", destination=known["destinationId"])
    else:
        if known["status"] != "ACTIVE":
            record_destination(config, user, "active", known["destinationId"])
        facts = ask("change_destination", destination=known["destinationId"], status="ACTIVE")
    lines = [f"{address} is notified of each new alert"]
    if facts["status"] == "UNCONFIRMED":
        lines = [f"{address} gets a mail with a code: repeat this command with --code"]
    if "secret" in facts:
        lines.append(f"the webhook's secret is shown only now: {facts['secret']}")
    report(facts, *lines)
