"""The passes of a rotation of the CAs, and how a node shows which one it has."""

import re
from enum import IntEnum
from typing import Final, NamedTuple

ANNOTATION: Final = "oxide/ca"
"""The stage of a node. It is part of the machine config, and Talos copies it to the Node object."""

PAGE: Final = "docs/rotation.md"


class Pass(IntEnum):
    """One rolling update of a rotation. Each `pulumi up` does one."""

    ACCEPT = 1
    ISSUE = 2
    DROP = 3

    def __str__(self) -> str:
        what = "accept the new CAs", "issue certificates with the new CAs", "drop the old CAs"
        return f"pass {self.value} of 3 ({what[self.value - 1]})"


class Stage(NamedTuple):
    """
    A generation of the CAs, and the last pass of the rotation to it. Later stages are greater.
    """

    generation: int = 1
    last_pass: Pass = Pass.DROP

    @classmethod
    def parse(cls, text: object) -> "Stage":
        """Read the annotation. A node without it has the CAs that the cluster was created with."""
        if not (found := re.fullmatch(r"(\d+)(?:-(accept|issue))?", str(text))):
            return cls()
        return cls(int(found[1]), Pass[(found[2] or "drop").upper()])

    @property
    def is_rotating(self) -> bool:
        """Whether two generations of CAs are valid."""
        return self.last_pass != Pass.DROP

    def __str__(self) -> str:
        return f"{self.generation}" + f"-{self.last_pass.name.lower()}" * self.is_rotating
