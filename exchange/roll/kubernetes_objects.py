"""The parts of the objects of Kubernetes that a roll reads, as kubectl prints them."""

from __future__ import annotations

from typing import NotRequired, TypedDict


class Metadata(TypedDict):
    name: str
    uid: str
    generation: int
    labels: dict[str, str]
    annotations: NotRequired[dict[str, str]]


class _Port(TypedDict):
    name: str
    containerPort: int


class _Container(TypedDict):
    ports: list[_Port]


class _PodSpec(TypedDict):
    containers: list[_Container]


class _Condition(TypedDict):
    type: str
    status: str


class _PodStatus(TypedDict, total=False):
    conditions: list[_Condition]


class Pod(TypedDict):
    metadata: Metadata
    spec: _PodSpec
    status: _PodStatus


class _SetSpec(TypedDict):
    replicas: int


class _SetStatus(TypedDict, total=False):
    observedGeneration: int
    updateRevision: str


class StatefulSet(TypedDict):
    metadata: Metadata
    spec: _SetSpec
    status: _SetStatus
