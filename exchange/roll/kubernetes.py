"""A release of the Helm chart, through kubectl. Pods are evicted: the disruption budget refuses
while another node is not ready, and the hook of a node hands its leadership over. Of a process
and its spare only the serving pod is ready, so the roll asks /readyz inside both pods."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Literal, overload

from replicated_exchange.cluster.server.readiness import SERVES, SILENT, Readiness, readiness_in
from replicated_exchange.exchange.connections.pairs import doubted_in
from replicated_exchange.exchange.roll.kubernetes_objects import Pod, StatefulSet
from replicated_exchange.exchange.roll.platform import (
    CommandFailed,
    RollStopped,
    ScaledDown,
    chosen,
    obstacle_to_takeover,
    output_of,
    wait_until,
    waits_in_order,
)

_COMPONENT: Final = "app.kubernetes.io/component"
_MAX_REPLICAS: Final = "exchange/max-replicas"
_FIRST: Final = ("node", "marketdata", "posttrade")
_POLL_S: Final = 1.0
_COMMAND_S: Final = 60.0


def _is_ready(pod: Pod) -> bool:
    conditions = pod["status"].get("conditions", ())
    return any((each["type"], each["status"]) == ("Ready", "True") for each in conditions)


def _kind_of(pod: Pod) -> tuple[int, str]:
    """The partition and the kind of a pod. The component of a further partition is p1-node."""
    found = re.fullmatch(r"(?:p(\d)-)?(.*)", pod["metadata"]["labels"][_COMPONENT])
    assert found is not None, "the pattern takes any text"
    return int(found[1] or 0), found[2]


def _scaled_down(sets: list[StatefulSet]) -> set[str]:
    """The names of the pods that an autoscaler could start, and does not want now."""
    return {
        f"{each['metadata']['name']}-{number + 1}"
        for each in sets
        if (most := each["metadata"].get("annotations", {}).get(_MAX_REPLICAS))
        for number in range(each["spec"]["replicas"], int(most))
    }


class Kubernetes:
    """Processes have the names of their pods. `only_changed` leaves out the pods that are ready and
    have the present revision of their StatefulSet. `partition` limits the plan."""

    def __init__(
        self,
        release: str,
        namespace: str,
        timeout_s: float,
        *,
        only_changed: bool,
        partition: int | None = None,
    ) -> None:
        self._partition = partition
        self._release, self._namespace = release, namespace
        self._timeout_s = timeout_s
        self._only_changed = only_changed
        self._old_uid = ""
        self._sets: set[str] = set()
        """The names of the StatefulSets, from `plan` on."""

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        def late() -> str:
            for each in self._get("statefulsets"):
                if each["status"].get("observedGeneration") != each["metadata"]["generation"]:
                    return f"{each['metadata']['name']} has not been reconciled yet"
            return ""

        wait_until(late, "Kubernetes has not applied the upgrade", self._timeout_s, _POLL_S)
        sets = self._get("statefulsets")
        self._sets = {each["metadata"]["name"] for each in sets}
        revisions = {each["status"].get("updateRevision") for each in sets}
        if not revisions:
            raise RollStopped(
                f"namespace {self._namespace} has no exchange with the release name {self._release}"
            )

        def rank(pod: Pod) -> tuple[tuple[bool, bool, int], int, str, bool, str]:
            """A pod that is not ready comes first, because the budget lets no other one stop.
            That also puts a waiting spare before the pod that serves. The nodes of all partitions
            come before the other processes, and home is last among both."""
            partition, component = _kind_of(pod)
            turn = component != "node", not partition, partition
            place = _FIRST.index(component) if component in _FIRST else len(_FIRST)
            return turn, place, component, _is_ready(pod), pod["metadata"]["name"]

        own = (pod for pod in self._get("pods") if self._partition in (None, _kind_of(pod)[0]))
        pods = {pod["metadata"]["name"]: pod for pod in sorted(own, key=rank)}
        planned, absent = [], _scaled_down(sets)
        for name in chosen(list(pods), [each for each in names or pods if each not in absent]):
            labels = pods[name]["metadata"]["labels"]
            is_same = labels.get("controller-revision-hash") in revisions
            is_wanted = names or has_all or _kind_of(pods[name])[1] == "node"
            if is_wanted and not (self._only_changed and is_same and self._is_well(pods[name])):
                planned.append(name)
        return planned

    def check_program(self, name: str) -> None:
        """The image runs only once a pod has been replaced."""

    def remedy(self, name: str) -> str:
        kubectl = f"kubectl -n {self._namespace}"
        return (
            f"`{kubectl} describe pod {name}` and `{kubectl} logs {name}` show the cause, and "
            "`helm rollback` undoes a change of the release"
        )

    def prepare(self, name: str) -> int | None:
        """The eviction is the step that waits until the pod may stop. A pair has no budget."""
        if other := self._other_of_pair(name):
            unsafe = f"it was not safe to stop {name}"
            wait_until(lambda: self._spare_obstacle(name, other), unsafe, self._timeout_s, _POLL_S)
        old = self._pod(name)
        self._old_uid = old["metadata"].get("uid", "") if old else ""
        path = f"/api/v1/namespaces/{self._namespace}/pods/{name}/eviction"
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}

        def refusal() -> str:
            try:
                self._kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
            except RollStopped as error:
                self._check_is_wanted(name)
                return str(error)
            return ""

        wait_until(refusal, f"{name} could not be evicted", self._timeout_s, _POLL_S)
        return None

    def restart(self, name: str) -> None:
        """Its StatefulSet creates the pod again."""

    def wait_for(self, name: str) -> None:
        def obstacle() -> str:
            try:
                pod = self._pod(name)
            except RollStopped as error:
                return str(error)
            if not pod or pod["metadata"]["uid"] == self._old_uid:
                self._check_is_wanted(name)
                return "there is no new pod"
            return "" if self._is_well(pod) else "the new pod is not ready"

        wait_until(obstacle, f"{name} has not become ready", self._timeout_s, _POLL_S)

    def _check_is_wanted(self, name: str) -> None:
        with suppress(RollStopped):  # the caller asks again
            if name in _scaled_down(self._get("statefulsets")):
                raise ScaledDown

    def _other_of_pair(self, name: str) -> str:
        """RELEASE-gateway-fix-spare-1 for RELEASE-gateway-fix-1, and the reverse; "" for a pod
        without a spare."""
        own, _, number = name.rpartition("-")
        other = own.removesuffix("-spare") if own.endswith("-spare") else f"{own}-spare"
        return f"{other}-{number}" if other in self._sets else ""

    def _is_well(self, pod: Pod) -> bool:
        if _is_ready(pod) or not self._other_of_pair(pod["metadata"]["name"]):
            return _is_ready(pod)
        return waits_in_order(self._readiness(pod))

    def _spare_obstacle(self, name: str, other: str) -> str:
        pod = self._pod(name)
        if not (pod and (_is_ready(pod) or self._readiness(pod).holds_name)):
            return ""
        if not (spare := self._pod(other)):
            return f"there is no pod {other}"
        try:
            doubted = doubted_in(self._page(spare, "/metrics"))
        except RollStopped as error:
            return f"{other} cannot be asked: {error}"
        return obstacle_to_takeover(other, self._readiness(spare), doubted)

    def _readiness(self, pod: Pod) -> Readiness:
        """As http_client.readiness."""
        try:
            self._page(pod, "/readyz")
        except CommandFailed as error:
            reason = error.said.partition("status 503: ")[2]
            return readiness_in(reason) if reason else SILENT
        return SERVES

    def _page(self, pod: Pod, path: str) -> str:
        [port] = (one for one in pod["spec"]["containers"][0]["ports"] if one["name"] == "http")
        url = f"http://127.0.0.1:{port['containerPort']}{path}"
        return self._kubectl("exec", pod["metadata"]["name"], "--", "exchange", "healthcheck", url)

    def _kubectl(self, *words: str, stdin: str = "") -> str:
        return output_of(["kubectl", f"--namespace={self._namespace}", *words], _COMMAND_S, stdin)

    @overload
    def _get(self, kind: Literal["pods"]) -> list[Pod]: ...
    @overload
    def _get(self, kind: Literal["statefulsets"]) -> list[StatefulSet]: ...
    def _get(self, kind: str) -> list[Pod] | list[StatefulSet]:
        selector = (
            f"app.kubernetes.io/name=exchange,app.kubernetes.io/instance={self._release},"
            f"{_COMPONENT},{_COMPONENT}!=operator"
        )
        listed = self._kubectl("get", kind, f"--selector={selector}", "--output=json")
        return list(json.loads(listed)["items"])

    def _pod(self, name: str) -> Pod | None:
        found = self._kubectl("get", "pod", name, "--ignore-not-found", "--output=json")
        pod: Pod | None = json.loads(found) if found else None
        return pod
