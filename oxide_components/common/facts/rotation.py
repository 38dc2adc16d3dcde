"""
The three steps (passes) of a CA rotation, and the node annotation that records a node's progress
through them.
"""

import re
from enum import IntEnum
from typing import Final, NamedTuple

ANNOTATION: Final = "oxide/ca"
"""
The node annotation that records how far a CA rotation has progressed on the node, as a serialized
`Stage`. The annotation is part of the machine config, and Talos copies it to the Node object.
"""

PAGE: Final = "docs/rotation.md"


class Pass(IntEnum):
    """One of the three steps of a CA rotation. Each is a rolling update in its own `pulumi up`."""

    ACCEPT = 1
    ISSUE = 2
    DROP = 3

    def __str__(self) -> str:
        descriptions = (
            "accept the new CAs",
            "issue certificates with the new CAs",
            "drop the old CAs",
        )
        return f"pass {self.value} of 3 ({descriptions[self.value - 1]})"


class Stage(NamedTuple):
    """
    The progress of a CA rotation.

    `generation` is 1 for the cluster's original CAs, and increases when a rotation starts.
    `last_pass` is the step that the rotation has reached, out of three. Stages can be compared, and
    a later stage is greater.
    """

    generation: int = 1
    last_pass: Pass = Pass.DROP

    @classmethod
    def parse(cls, text: object) -> Stage:
        """
        Parse the value of the node annotation `oxide/ca`, such as `2-accept`.

        A missing or invalid value gives the initial stage, in which a node has the CAs that the
        cluster was created with.
        """
        if not (match := re.fullmatch(r"(\d+)(?:-(accept|issue))?", str(text))):
            return cls()
        return cls(int(match[1]), Pass[(match[2] or "drop").upper()])

    @property
    def is_rotating(self) -> bool:
        """Whether a rotation is in progress, so that both the old and the new CAs are trusted."""
        return self.last_pass != Pass.DROP

    def __str__(self) -> str:
        suffix = f"-{self.last_pass.name.lower()}" if self.is_rotating else ""
        return f"{self.generation}{suffix}"
