"""
Writes the versions of Pulumi from `common/facts/tools` into README.md:

    .venv/bin/python -m scripts.tool_versions
"""

import re
from pathlib import Path

from oxide_components.common.facts.tools import OLDEST_PULUMI_VERSION, PULUMI_VERSION

README = Path(__file__).parents[1] / "README.md"


def with_versions(text: str) -> str:
    versions = f"{OLDEST_PULUMI_VERSION} or newer (tested with {PULUMI_VERSION})"
    return re.sub(r"[\d.]+ or newer \(tested with [\d.]+\)", versions, text)


if __name__ == "__main__":
    README.write_text(with_versions(README.read_text()))
