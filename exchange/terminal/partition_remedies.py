"""The commands that a message of one partition recommends. Without --partition they would change
home, or all partitions."""

from __future__ import annotations

import re
from typing import Final

_VERBS: Final = (
    *("reset", "restore", "recovery (?:confirm-restore|(?:end-)?quarantine|rescue|set-aside)"),
    *("cluster (?:bootstrap|nodes|snapshot)", "clearing (?:accept-gap|rebuild)"),
    *("records store rebuild", "recovery take-over"),
)
_COMMAND: Final = rf"`exchange (?![^`]*--partition)(?:{'|'.join(_VERBS)})(?: [^`]*)?(?=`)"


def with_partition(number: int, text: str) -> str:
    """Add --partition to these commands. A message about a file concerns the file's partition,
    because a common gateway has files of all. One about a loss names its own partition."""
    named = re.search(r"(?<=/partition-)\d(?=/)|\b\d(?= has lost events)", text)
    return re.sub(_COMMAND, rf"\g<0> --partition {named[0] if named else number}", text)
