"""
Writes the version of Pulumi from `common/facts/tools` into README.md:

    .venv/bin/python -m scripts.tool_versions
"""

import re
from pathlib import Path

from oxide_components.common.facts.tools import PULUMI_VERSION

README = Path(__file__).parents[1] / "README.md"


def with_versions(text: str) -> str:
    return re.sub(r"(\[Pulumi\]\S+) [\d.]+ or newer", rf"\1 {PULUMI_VERSION} or newer", text)


if __name__ == "__main__":
    README.write_text(with_versions(README.read_text()))
