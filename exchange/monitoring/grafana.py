"""The parts of Grafana's JSON model that the dashboards use."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict


class Step(TypedDict):
    """Values from this one up have the color. The first step has no value."""

    value: float | None
    color: str


class Thresholds(TypedDict):
    mode: str
    steps: list[Step]


class ValueMapping(TypedDict):
    type: str
    options: Mapping[str, Mapping[str, str | int]]


class FieldDefaults(TypedDict):
    unit: str
    decimals: NotRequired[int]
    thresholds: NotRequired[Thresholds]
    color: NotRequired[dict[str, str]]
    mappings: NotRequired[list[ValueMapping]]


class FieldConfig(TypedDict):
    defaults: FieldDefaults
    overrides: list[object]


class Query(TypedDict):
    refId: str
    expr: str
    legendFormat: str
    instant: bool
    range: bool
    format: NotRequired[str]


class Transformation(TypedDict):
    id: str
    options: Mapping[str, Mapping[str, bool | int | str]]


class Transformations(TypedDict, total=False):
    transformations: list[Transformation]


class PanelModel(Transformations):
    type: str
    title: str
    description: str
    datasource: Mapping[str, str]
    fieldConfig: FieldConfig
    targets: list[Query]


class PlacedPanel(PanelModel):
    id: int
    gridPos: dict[str, int]


class Variable(TypedDict):
    name: str
    label: str
    type: str
    datasource: NotRequired[Mapping[str, str]]
    query: str
    refresh: NotRequired[int]
    sort: NotRequired[int]


class Link(TypedDict):
    type: str
    title: str
    tags: list[str]
    includeVars: bool
    keepTime: bool


class Dashboard(TypedDict):
    uid: str
    title: str
    tags: list[str]
    schemaVersion: int
    editable: bool
    graphTooltip: int
    refresh: str
    time: dict[str, str]
    links: list[Link]
    templating: Mapping[str, Sequence[Variable]]
    panels: list[PlacedPanel]
