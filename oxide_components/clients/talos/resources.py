"""Read the resources that `talosctl get -o yaml` prints."""

from collections.abc import Iterable, Mapping
from typing import Any


def specs_by_id(documents: Iterable[Mapping[str, Any]]) -> dict[str, Mapping[str, Any]]:
    return {document["metadata"]["id"]: document["spec"] for document in documents}
