"""An adverse result of the KYC provider. Each one is an alert, so that an officer sees it."""

from __future__ import annotations

from replicated_exchange.oms.events.kyc import NO_ACCOUNT, KycFindingReported, KycState
from replicated_exchange.posttrade.surveillance.alerts import Finding, Step


def finding_of(event_seq: int, time_ns: int, found: KycFindingReported) -> Finding:
    state = KycState(found.kyc_state).name
    metrics: dict[str, int | float | str] = {
        "result": state,
        "result_time_ns": found.result_ns,
        "delivery": found.delivery_id,
    }
    summary = f"the KYC provider reports {state}"
    if found.state_before == NO_ACCOUNT:
        summary += " for an account that does not exist"
    else:
        metrics["state_before"] = before = KycState(found.state_before).name
        summary += f" for an account that was {before}"
    if found.result_ns <= found.decided_ns:
        summary += "; the result is older than an operator's last decision"
    step = Step(event_seq, time_ns, "finding", found.account, note=state)
    return Finding("kyc_finding", event_seq, "", summary, metrics, [step])
