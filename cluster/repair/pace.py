"""How often a node looks for damage. The simulation shortens these times."""

from __future__ import annotations

from typing import Final, NamedTuple


class RepairPace(NamedTuple):
    """Times in seconds."""

    look_s: float = 1.0
    """Between two looks at the known damage."""
    compare_s: float = 60.0
    """Between two comparisons of the nodes' states; 0: none."""
    scrub_rest_s: float = 60.0
    """The shortest rest before a pass over all files; 0: files are read only on suspicion."""
    scrub_step_s: float = 0.1
    """Between two steps of such a pass."""
    repair_step_s: float = 0.005
    """Between two steps of a repair, or of a pass over files that are suspected."""
    answer_s: float = 2.0
    """The time that a peer has for an answer."""
    retry_s: float = 15.0
    """After a repair has failed."""


ON_SUSPICION: Final = RepairPace(compare_s=0.0, scrub_rest_s=0.0)
"""For nodes that share one process and its memory, and cannot fork."""
