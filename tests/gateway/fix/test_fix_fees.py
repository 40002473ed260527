"""Commission(12) in the reports of executions, in every version, with and without the core."""

from __future__ import annotations

import pytest
from support.fake_cluster import as_the_client_has_them

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import report_templates
from replicated_exchange.gateway.fix.application.reports import application_message
from replicated_exchange.gateway.fix.drop_copy import copied_message
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading.reports import with_fee
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder, format_utc_timestamp
from replicated_exchange.protocols.fix_dictionary import VERSIONS

ORDER = ("CLIENT1", "a", 1, "ACC1", "AAPL", 1, 2, 0, 100, 100_0000, 33, 67, 3_300_0000, 1, 1)
EXECUTED = (int(EventKind.ORDER_EXECUTED), *ORDER, 33, 100_0000, 7, 1)
BUSTED = (int(EventKind.EXECUTION_BUSTED), *ORDER, 33, 100_0000, 7, 12)
STOPPED = (*EXECUTED, tuple(Terms(stop_price=99_0000, peg_offset=-100)))
NOW = format_utc_timestamp(0)

versions = pytest.mark.parametrize("version", sorted(VERSIONS))
reporters = pytest.mark.parametrize("reporter", [application_message, copied_message])


def encoder_of(version):
    return FixEncoder(VERSIONS[version].begin_string, "EXCH", "CLIENT1")


def frame_of(event, version, reporter):
    message = reporter(event, 1, NOW, DIALECTS[version], Notes())
    return encoder_of(version).encode(*message, 7, NOW)


@versions
@reporters
@pytest.mark.parametrize("event", [EXECUTED, BUSTED, STOPPED])
@pytest.mark.parametrize(
    ("fee", "fields"), [(3_000, ("0.30", "3")), (-1_006, ("-0.1006", "3")), (0, (None, None))]
)
def test_a_report_has_the_fee_of_its_execution(version, reporter, event, fee, fields):
    (report,) = FixDecoder().feed(frame_of(with_fee(event, fee), version, reporter))
    assert VERSIONS[version].validate(report) is None
    assert (report.get(12), report.get(13)) == fields
    assert (report.get(6), report.get(99)) == ("100.00", "99.00" if event is STOPPED else None)


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
@versions
@reporters
@pytest.mark.parametrize("event", [EXECUTED, STOPPED])
def test_the_core_writes_all_fees_and_all_rebates_with_one_template_each(version, reporter, event):
    templates = report_templates(reporter, DIALECTS[version], has_notes=False)
    header, counts = encoder_of(version).header, set()
    for amount in (
        edge + step for edge in (2, 2**5, 2**7, 2**15, 2**31, 2**62) for step in (-1, 0, 1)
    ):
        for charged in (with_fee(event, amount), with_fee(event, -amount)):
            packed = as_the_client_has_them([(1, charged)])
            *_, found = native.core.fix_reports(templates, packed, 0, 0, 0, header, 0, 7, 0, 1)
            assert found == frame_of(charged, version, reporter)
        counts.add(len(templates))
    assert len(counts) == 1
