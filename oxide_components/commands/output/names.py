"""Finds the places where a message names an object. Errors put values in quotes or after `=`."""

import re
from collections.abc import Container, Iterator
from typing import Final

_NAME: Final = r"[a-z0-9]++(?:[./-][a-z0-9]++)*+"
_KIND: Final = "PVCs?|PDB|budget|[Pp]od|namespace|volume|release|Deployment|DaemonSet|StatefulSet"
_PLACES: Final = re.compile(
    rf"""
    (?<![^\s(])(?:{_KIND})\ ({_NAME}(?:,\ [a-z0-9-]++/{_NAME})*+:?)
    # Without a kind, `a/b` could be a user and a password. The last character is left out, so a
    # secret that ends there is masked.
    | (?<![^\s(])([a-z0-9-]++/[a-z0-9-]*)[a-z0-9](?![^\s,;.)])
    # A command, up to the first argument that can be a value.
    | `(pulumi\ config\ set(?:\ --stack\ \S++|\ --[a-z]++)*+\ [^\s`]++)
    | `((?:kubectl|talosctl|helm|hcloud|pulumi|poetry|[\w./-]*oxide)
        (?:\ (?!--token|--password)(?:-A|[a-z0-9./&|-]++))++)
    | (urn:pulumi:[\w:$./-]++)
    """,
    re.VERBOSE,
)


def name_spans(text: str, known_names: Container[str]) -> Iterator[tuple[int, int]]:
    for place in _PLACES.finditer(text):
        yield place.span(place.lastindex or 0)
    for name in re.finditer(_NAME, text):
        if name[0] in known_names:
            yield name.span()
