"""Makes the parts of the post-trade process that send notifications."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from importlib.util import find_spec

from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.cluster.server.tls import TlsError, load_authority
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.records.archive_location import event_source
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.gateway_port import PortRoute
from replicated_exchange.posttrade.notifications.customer_addresses import address_routes
from replicated_exchange.posttrade.notifications.database import Database
from replicated_exchange.posttrade.notifications.dispatcher import Dispatcher
from replicated_exchange.posttrade.notifications.letters import LetterRules, Letters
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.officers import Announcer
from replicated_exchange.posttrade.notifications.routes import Requests
from replicated_exchange.posttrade.notifications.settings import FILE_NAME, NotificationSettings
from replicated_exchange.posttrade.notifications.standing import Log, Standing
from replicated_exchange.posttrade.notifications.watcher import NewEvents, Watcher
from replicated_exchange.posttrade.notifications.webhooks import Webhooks
from replicated_exchange.posttrade.restore_confirmation import Takeover
from replicated_exchange.posttrade.server import ConsumerTask
from replicated_exchange.posttrade.surveillance.merging import AskAlerts
from replicated_exchange.posttrade.surveillance.writer import AlertWriter


def notification_parts(
    config: Config,
    process: Process,
    for_web: list[PortRoute],
    takeover: Takeover,
    surveillance: tuple[ConsumerRunner, AlertWriter] | None,
    share: Callable[[], Awaitable[None]] | None,
) -> list[ConsumerTask]:
    """Return the parts, and add their routes to `for_web`. Raises ConfigError."""
    own, database = config.notifications, Database(config.records_dir / FILE_NAME)
    if own.push_contact and find_spec("pywebpush") is None:
        problem = missing_extra("is set, and Web Push", "push")
        raise ConfigError("notifications.push_contact", problem, '""')
    tls = _trusted(own)
    mailer = Mailer(own, tls, _password(own), config.web.public_url)
    dispatcher = Dispatcher(database, own, Webhooks(own, tls), mailer)
    wake = partial(asyncio.get_running_loop().call_soon_threadsafe, dispatcher.wake)

    def log_of(each: Config) -> Log:
        nodes = partial(Nodes(each, process, config).reader, categories=Watcher.categories)
        reader, its_takeover = nodes(kinds=Watcher.kinds), takeover
        if each.partition:
            its_takeover = takeover.of_partition(nodes(patience_s=5.0))
        # The downloads from its archive pass through the folder of this process.
        here = replace(config, archive=each.archive)
        source = NewEvents(event_source(here, reader, Watcher.categories, Watcher.kinds), reader)
        watcher = Watcher(database, own, wake, its_takeover, each.partition)
        return Log(reader, ConsumerRunner(watcher, source))

    further = config.all_partitions()[1:]
    logs = [log_of(each) for each in (config, *further)]
    standing = Standing(database, own, *logs[0], wake, logs[1:])
    for_web += Requests(database, own, standing, wake, share).routes()
    parts: list[ConsumerTask] = [*(log.follower for log in logs), dispatcher, standing]
    if (signup := config.signup).is_enabled:
        limits = signup.mails_per_address, signup.mails_per_hour, signup.link_minutes
        rules = LetterRules(*limits, config.web.public_url)
        letters = Letters(database, own, rules, Mailer(own, tls, _password(own)), standing)
        for_web += letters.routes() + address_routes(database)
        parts.append(letters)
    if surveillance is not None:
        page_url = config.operations.public_url
        others = [_alerts_of(each, process) for each in further]
        parts.insert(0, Announcer(database, own, standing, *surveillance, page_url, wake, others))
    return parts


def _alerts_of(partition: Config, process: Process) -> AskAlerts:
    from replicated_exchange.exchange.records.alert_reader import AlertReader  # noqa: PLC0415
    from replicated_exchange.exchange.records.all_stores import seen_by  # noqa: PLC0415

    return AlertReader(seen_by(process, partition)).answer


def _trusted(own: NotificationSettings) -> ssl.SSLContext:
    context = ssl.create_default_context()
    try:
        if own.authority is not None:
            load_authority(context, own.authority)
    except TlsError as error:
        raise ConfigError("notifications.authority", str(error), '"tls/ca.pem"') from error
    return context


def _password(own: NotificationSettings) -> str:
    if own.mail_password_file is None:
        return ""
    try:
        return own.mail_password_file.read_text(encoding="utf-8").rstrip("\r\n")
    except (OSError, UnicodeError) as error:
        key, problem = "notifications.mail_password_file", f"cannot be read: {error}"
        raise ConfigError(key, problem, '"mail.password"') from error
