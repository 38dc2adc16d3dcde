"""
Reads and writes YAML the way the Go parsers in Talos, Kubernetes and Helm do.

These parsers give unquoted scalars different types than PyYAML does. For example, they read `1e3`
and `0o17` as numbers, and `1:30` as a string.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from math import isinf
from typing import Any, Final

import yaml

try:
    # Prefer libyaml: it is ten times as fast, and nearly every PyYAML build includes it.
    from yaml import CSafeDumper as _Writer
    from yaml import CSafeLoader as _Parser
except ImportError:
    from yaml import SafeDumper as _Writer  # type: ignore[assignment]
    from yaml import SafeLoader as _Parser  # type: ignore[assignment]

YAMLError = yaml.YAMLError
"""The exception for invalid YAML. Its message may quote the input."""

MAX_SIZE: Final = 2**20
"""
The maximum size, in characters or bytes, of a setting's value, of a file that a setting names, or
of a YAML string after its aliases have been expanded.
"""
MAX_SIZE_TEXT: Final = "1 MiB"

MAX_DEPTH: Final = 100
"""
The maximum nesting depth of YAML. The limit prevents stack overflows, because libyaml and Oxide
both traverse nested structures recursively.
"""

MAX_KEYS: Final = 1000
"""The maximum number of keys in one mapping of a machine config, such as the node labels."""

_OVERHEAD: Final = 8
"""
The approximate number of characters that indentation and punctuation add to each YAML node. It is
used to estimate the size of YAML with its aliases expanded.
"""


class DuplicateKeyError(yaml.constructor.ConstructorError):
    def __init__(self, key: yaml.ScalarNode) -> None:
        super().__init__(None, None, f"the key {key.value} is there twice", key.start_mark)
        self.key: str = key.value


class LimitError(yaml.YAMLError):
    """A YAML string exceeds a size or depth limit. The message never quotes the input."""


_TAG: Final = "tag:yaml.org,2002:"
TIMESTAMP: Final = f"{_TAG}timestamp"
"""
The YAML tag of an unquoted date. Talos accepts such a date in config fields that can hold any type,
but not in string fields.
"""

_IDENTIFYING: Final = (("apiVersion",), ("kind",), ("name",), ("version",), ("machine", "type"))

_DIGITS: Final = "0123456789"
_DATE: Final = r"[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}(?:[Tt ][0-9:.]+(?:Z|[-+][0-9:]+)?)?"


class _Loader(_Parser):
    """
    A loader that resolves unquoted scalars like Talos' parser.

    See `resolve` in internal/libyaml/resolver.go of yaml/go-yaml, version 4.
    """

    yaml_implicit_resolvers: dict[str | None, list[tuple[str, re.Pattern[str]]]] = {}  # noqa: RUF012

    def construct_document(self, node: yaml.Node) -> Any:
        """
        Construct a YAML document, and raise an error if a mapping has a duplicate key. PyYAML would
        silently use the last value.
        """
        for mapping in nodes([node]):
            if isinstance(mapping, yaml.MappingNode):
                seen: set[str] = set()
                for key in (key for key, _ in mapping.value if isinstance(key, yaml.ScalarNode)):
                    if key.value in seen:
                        raise DuplicateKeyError(key)
                    seen.add(key.value)
        return super().construct_document(node)


class _Dumper(_Writer):
    """
    A YAML dumper that quotes a string if PyYAML or any Go YAML parser would otherwise read it as
    another type, such as a number.
    """


for _kind, _pattern, _first in (
    ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
    ("bool", r"true|True|TRUE|false|False|FALSE", list("tTfF")),
    ("merge", "<<", ["<"]),
    ("timestamp", _DATE, list(_DIGITS)),
    (
        "int",
        r"(?!-0$)[-+]?_*(?:0[0-7_]*|[1-9][0-9_]*|0_*[xX]_*[0-9a-fA-F][0-9a-fA-F_]*"
        r"|0_*[oO]_*[0-7][0-7_]*|0_*[bB]_*[01][01_]*)",
        list(f"-+{_DIGITS}"),
    ),
    (
        "float",
        r"[-+]?(?:\.inf|\.Inf|\.INF)|\.nan|\.NaN|\.NAN"
        r"|[-+]?_*(?:\.[0-9]+|[0-9][0-9_]*(?:\.[0-9_]*)?)(?:[eE]_*+[-+]?_*[0-9][0-9_]*)?",
        list(f"-+.{_DIGITS}"),
    ),
):
    _Loader.add_implicit_resolver(_TAG + _kind, re.compile(f"^(?:{_pattern})$"), _first)

_Dumper.add_implicit_resolver(
    f"{_TAG}int",
    re.compile(
        rf"^(?:[yYnN]|{_DATE}|[-+]?_*0_*[xXoObB][-+0-9a-fA-F_]+"
        r"|[-+]?[_.]*[0-9][0-9_]*+\.?[0-9_]*(?:[eE][-+_]*[0-9][0-9_]*)?)$"
    ),
    list(f"yYnN-+.{_DIGITS}"),
)


def _integer(loader: Any, node: yaml.ScalarNode) -> int | float | str:
    written = _text(loader, node)
    text = written.replace("_", "")
    try:
        value = int(text, 8 if re.fullmatch("[-+]?0[0-7]+", text) else 0)
    except ValueError:
        if not re.fullmatch("[-+]?[0-9]+", text):
            raise
        # The number has thousands of digits. Go cannot parse it as a float either.
        return written
    if -(2**63) <= value < 2**64:
        return value
    return _float(loader, node) if re.fullmatch("[-+]?[0-9]+", text) else written


def _float(loader: Any, node: yaml.ScalarNode) -> float | str:
    """Construct a float, or keep the string if the number overflows."""
    value = float(loader.construct_yaml_float(node))
    return _text(loader, node) if isinf(value) and "n" not in node.value.lower() else value


def _text(loader: Any, node: yaml.ScalarNode) -> str:
    return str(loader.construct_scalar(node))


_Loader.add_constructor(f"{_TAG}int", _integer)
_Loader.add_constructor(f"{_TAG}float", _float)
for _kind in ("timestamp", "merge"):
    # Load dates and the merge key `<<` as strings, which is what users mean in a config.
    _Loader.add_constructor(_TAG + _kind, _text)


def nodes(documents: Iterable[yaml.Node]) -> Iterator[yaml.Node]:
    """
    Yield every YAML node in these documents. A node that aliases refer to is yielded only once.
    """
    pending = list(documents)
    seen = set()
    while pending:
        node = pending.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        yield node
        if isinstance(node, yaml.MappingNode):
            pending += [*pair for pair in node.value]
        elif isinstance(node, yaml.SequenceNode):
            pending += node.value


def scalars(text: str) -> Iterator[tuple[tuple[str, ...], yaml.ScalarNode, bool]]:
    """
    Yield (key path, YAML node, whether the node is a mapping key) for each scalar in a YAML string.
    Yield nothing if the YAML is invalid.
    """

    def walk(node: yaml.Node, path: tuple[str, ...]) -> Iterator[Any]:
        if isinstance(node, yaml.MappingNode):
            for key, value in node.value:
                if isinstance(key, yaml.ScalarNode):
                    yield (*path, key.value), key, True
                    yield from walk(value, (*path, key.value))
        elif isinstance(node, yaml.SequenceNode):
            for entry in node.value:
                yield from walk(entry, path)
        else:
            yield path, node, False

    with suppress(YAMLError):
        for document in compose_all(text):
            yield from walk(document, ())


def values(*texts: str) -> list[str]:
    """
    Return the scalar values in machine configs or patches, so that the caller can redact them from
    a message.

    Booleans, `$patch: delete` and the fields that identify a document are left out.
    """
    return [
        node.value
        for text in texts
        for path, node, is_key in scalars(text)
        if not is_key and path not in _IDENTIFYING and node.tag != f"{_TAG}bool"
        if (path[-1:], node.value) != (("$patch",), "delete")
    ]


def _checked(text: str | bytes) -> str | bytes:
    """
    Check the size and depth that a YAML string would have with its aliases expanded, and return the
    string.

    The check does not actually expand the aliases. Raises LimitError if a limit is exceeded.
    """
    # libyaml accepts no subclass of str.
    text = str(text) if isinstance(text, str) else text
    size = 0
    has_aliases = False
    # The size and nesting depth of each anchored node. None while the node is still being parsed.
    anchors: dict[str | None, tuple[int, int] | None] = {}
    # For each list or mapping that is still open: its anchor, the value of `size` where it began,
    # and its nesting depth so far.
    unfinished: list[tuple[str | None, int, int]] = []
    for event in yaml.parse(text, _Loader):
        height = 0
        if isinstance(event, yaml.CollectionStartEvent):
            unfinished.append((event.anchor, size, 0))
            anchors[event.anchor] = None
            size += _OVERHEAD
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, start, below = unfinished.pop()
            anchors[anchor] = size - start, (height := below + 1)
        elif isinstance(event, yaml.ScalarEvent):
            anchors[event.anchor] = len(event.value) + _OVERHEAD, 0
            size += len(event.value) + _OVERHEAD
        elif isinstance(event, yaml.AliasEvent):
            if (known := anchors.get(event.anchor, (0, 0))) is None:
                raise LimitError("has an alias that contains itself")
            size = size + known[0]
            height = known[1]
            has_aliases = True
        _check_limits(size if has_aliases else 0, len(unfinished) + height)
        if unfinished and height > unfinished[-1][2]:
            unfinished[-1] = *unfinished[-1][:2], height
    return text


def _check_limits(size: int, depth: int) -> None:
    if size > MAX_SIZE:
        raise LimitError(f"is larger than {MAX_SIZE_TEXT} with its aliases expanded")
    if depth > MAX_DEPTH:
        raise LimitError(f"is nested more than {MAX_DEPTH} levels deep")


def compose_all(text: str | bytes) -> list[yaml.Node]:
    """
    Parse all documents of a YAML string into PyYAML nodes, which record the position and quoting
    style of each value. Raises YAMLError.
    """
    return list(yaml.compose_all(_checked(text), _Loader))


def load_all(text: str | bytes) -> list[Any]:
    """Parse all YAML documents in a string. Raises YAMLError."""
    return _load_with(_Loader, text)


def _load_with(loader: type[_Loader], text: str | bytes) -> list[Any]:
    try:
        return list(yaml.load_all(_checked(text), loader))
    except (ValueError, LookupError) as error:
        # PyYAML's constructors raise these for a value that does not fit its tag.
        raise YAMLError(str(error)) from None


class _TagIgnoringLoader(_Loader):
    pass


def _untagged(loader: Any, _tag: str, node: yaml.Node) -> Any:
    if isinstance(node, yaml.MappingNode):
        return loader.construct_mapping(node)
    return loader.construct_sequence(node) if isinstance(node, yaml.SequenceNode) else node.value


_TagIgnoringLoader.add_multi_constructor("", _untagged)


def load_ignoring_tags(text: str | bytes) -> list[Any]:
    """Like `load_all`, but ignore unknown tags, as Pulumi does in a project's file."""
    return _load_with(_TagIgnoringLoader, text)


class _ManifestLoader(_Parser):
    """A YAML 1.1 loader like Helm's: the last duplicate key wins, and a date is a string."""


_ManifestLoader.add_constructor(TIMESTAMP, _text)


def load_manifest(text: str) -> list[Any]:
    """Return the objects of a manifest that Helm has rendered. Raises YAMLError."""
    return [document for document in yaml.load_all(text, _ManifestLoader) if document]


def load(text: str | bytes) -> Any:
    """Parse a single YAML document, or return None if the text is empty. Raises YAMLError."""
    documents = load_all(text)
    if len(documents) > 1:
        raise YAMLError("there are several documents")
    return documents[0] if documents else None


def dump_all(documents: Iterable[Any], *, sort_keys: bool = False) -> str:
    """Serialize documents into one YAML string. Equal input gives equal output."""
    return str(
        yaml.dump_all(documents, Dumper=_Dumper, sort_keys=sort_keys, default_flow_style=False)
    )


def dump(document: Any) -> str:
    """Serialize one document as YAML."""
    return dump_all([document])


class _Unquoted(str):
    """The text of a number or boolean that would be serialized differently, such as `1.10`."""


class _VerbatimLoader(_Loader):
    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        value = super().construct_object(node, deep)
        if isinstance(value, int | float) and str(value).lower() != node.value:
            return _Unquoted(node.value)
        return value


class _VerbatimDumper(_Dumper):
    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002
        # Talos does not follow an alias to a `$patch: delete`.
        return True


def _unquoted(dumper: Any, text: _Unquoted) -> yaml.ScalarNode:
    return yaml.ScalarNode(dumper.resolve(yaml.ScalarNode, text, (True, False)), str(text))


_VerbatimDumper.add_representer(_Unquoted, _unquoted)


def load_verbatim(text: str) -> list[Any]:
    """Like `load_all`, for `dump_verbatim`: in a string field, Talos reads `1.10` as "1.10"."""
    return _load_with(_VerbatimLoader, text)


def dump_verbatim(document: Any) -> str:
    return str(yaml.dump(document, Dumper=_VerbatimDumper, sort_keys=False))
