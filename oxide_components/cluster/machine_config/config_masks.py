"""Format machine configs and their diffs with all secrets masked."""

import difflib
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final

from oxide_components.common.formats import go_yaml
from oxide_components.messages.redaction import SECRET_TEXT, without_credentials
from oxide_components.settings.patches.machine_config_patches import SECRET_PATHS
from oxide_components.settings.patches.translation import translated_patches

from .config_diff import documents_by_name, load_documents

Path = tuple[str, ...]
"""
The location of a value in a machine config: the kind of its document, followed by the keys that
lead to the value. The kind of the main (v1alpha1) document is the empty string.
"""

_ENTRY: Final = "[]"
"""The element of a `Path` that stands for an entry of a list, whatever its index."""

_MACHINE_SECRETS: Final = {("", *path.split(".")) for path in SECRET_PATHS}

_FREE_FORM: Final = frozenset(
    {
        *("content", "contents", "manifest"),
        *("kubeconfig", "cloudInit"),
        *("env", "environment", "variables"),
        *("args", "command", "entrypoint"),
        *("auth", "headers", "extraManifestHeaders", "extraTags"),
        *("httpHeaders", "staticPodURLHeader"),
    }
)
"""
Config keys whose values are free-form text. Secrets in them cannot be recognized, so everything
under these keys is masked.
"""

_SECRET_WORD: Final = r"pass(?:w|phrase|\b)|pwd|token|secret|(?:auth|credentials?|key|psk)\b"
_SECRET_KEY: Final = re.compile(rf"(?i)(?!.*publickey$).*(?:{_SECRET_WORD}|username$)")
_SECRET_VALUE: Final = re.compile(
    # A multi-line value, such as a script, a manifest or a PEM block.
    r"\n."
    # An assignment to a name that suggests a secret, such as in a kernel argument. A very long
    # name is enough, which keeps the search linear.
    rf"|(?i:(?:{_SECRET_WORD}|talos\.environment|talos\.config)"
    r"(?:[\w.\"'-]{200}|[\w.\"'-]*+\s*+[=:])|bearer\s)"
    # A random-looking string. Digests and schematic IDs do not match, because they have no capital
    # letters.
    r"|(?<![\w+=-])(?=[\w+=-]*[a-z])(?=[\w+=-]*[A-Z])(?=[\w+=-]*\d)[\w+=-]{24}"
)
_TAINTS: Final = frozenset({"registerWithTaints", "tolerations"})
"""
The config keys that hold lists of taints or tolerations. In their entries, the field `key` is a
taint's name, and so is not masked as a secret.
"""

_FIELD_NAME: Final = re.compile(r"[a-z][A-Za-z]*")
_SHORTEST_PART: Final = 6
"""
A secret with at least this many characters is also masked where it is a substring of another value.
A shorter secret is masked only where it is the whole value.
"""

_PLACEHOLDER: Final = re.compile(r"oxide-masked-\d+-")


class Masks:
    """
    Masks the secrets in machine configs.

    A value counts as secret if its config key is known to hold secrets, if it looks like a secret,
    or if it comes from a Pulumi secret.
    """

    def __init__(self, secrets: Iterable[str]) -> None:
        """
        Record the values and config paths to mask.

        `secrets` are the patches and other strings that Pulumi treats as secrets.
        """
        self._values: set[str] = set()
        self._paths: set[Path] = set()
        for secret in secrets:
            self._values |= {secret.strip(), *go_yaml.values(secret)} - {""}
            with suppress(go_yaml.YAMLError):
                # Also mask by path: Talos rewrites some values of a patch, such as durations, so
                # the value alone may no longer match.
                for text in {secret, *translated_patches([secret])}:
                    self._paths |= {_keys(path) for path, _ in _leaves(go_yaml.load_all(text))}
        self._parts = [value for value in self._values if len(value) >= _SHORTEST_PART]
        self._branches = {path[:end] for path in self._paths for end in range(2, len(path) + 1)}
        self._numbers: dict[str, int] = {}

    def config(self, text: str) -> str:
        """Return a machine config with `[secret]` in place of each secret."""
        return _finished(self._masked(load_documents(text), self._is_secret, self._is_secret_key))

    def diff(self, live: str, desired: str, earlier: Masks) -> list[str]:
        """
        Return the hunks of a unified diff from the `live` to the `desired` config, with secrets
        masked. A secret that changes still shows up as a changed line.

        `earlier` holds the secrets of the last update, which the `live` config may still contain.
        It may not know all of them, so a value that the diff removes is masked as a precaution. The
        exception is a value that the `desired` config replaces with one that is not secret.
        """
        old, new = map(_comparable, (live, desired))
        leaves = _leaves(new)
        kept = {(path, repr(value)) for path, value in leaves}
        kept_keys = {path[:end] for path, _ in leaves for end in range(2, len(path) + 1)}
        visible = {path for path, value in leaves if not self._is_secret(path, value)}

        def was_secret(path: Path, value: Any) -> bool:
            if self._is_secret(path, value):
                return True
            is_replaced = path in visible and _ENTRY not in path
            is_unknown = not is_replaced or earlier._is_secret(path, value)
            return is_unknown and (path, repr(value)) not in kept

        def was_secret_key(path: Path) -> bool:
            was = path not in kept_keys and earlier._is_secret_key(path)
            return was or self._is_secret_key(path)

        before = self._masked(old, was_secret, was_secret_key)
        after = self._masked(new, self._is_secret, self._is_secret_key)
        return list(map(_finished, _hunks(before, after)))

    def _is_secret(self, path: Path, value: Any) -> bool:
        keys = _keys(path)
        text = str(value)
        above = {keys[:end] for end in range(2, len(keys) + 1)}
        if above & (_MACHINE_SECRETS | self._paths) or not _FREE_FORM.isdisjoint(keys):
            return True
        if _SECRET_KEY.match(keys[-1]) and not (keys[-1] == "key" and keys[-2] in _TAINTS):
            return True
        if _SECRET_VALUE.search(text) or without_credentials(text) != text:
            return True
        return (isinstance(value, str) and value in self._values) or self._has_secret(text)

    def _is_secret_key(self, path: Path) -> bool:
        """
        Return whether the last key of `path`, and not just its value, has to be masked.

        An example is the name of a label that a secret patch sets.
        """
        key = path[-1]
        if _FIELD_NAME.fullmatch(key):
            return False
        is_chosen = _keys(path) in self._branches or self._has_secret(key)
        return is_chosen or without_credentials(key) != key

    def _has_secret(self, text: str) -> bool:
        return any(part in text for part in self._parts)

    def _masked(
        self,
        documents: list[Any],
        is_secret: Callable[[Path, Any], bool],
        is_secret_key: Callable[[Path], bool],
    ) -> str:
        """Return the documents as YAML, with a numbered placeholder in place of each secret."""

        def walk(path: Path, value: Any) -> Any:
            if isinstance(value, list):
                return [walk((*path, _ENTRY), child) for child in value]
            if isinstance(value, dict):
                return dict(entry((*path, str(key)), key, child) for key, child in value.items())
            is_masked = _can_be_secret(path, value) and is_secret(path, value)
            return self._placeholder(value) if is_masked else value

        def entry(path: Path, key: Any, value: Any) -> tuple[Any, Any]:
            return self._placeholder(key) if is_secret_key(path) else key, walk(path, value)

        return go_yaml.dump_all(
            walk((_kind(document),), document) for document in documents if document
        )

    def _placeholder(self, value: Any) -> str:
        return f"oxide-masked-{self._numbers.setdefault(repr(value), len(self._numbers))}-"


def plain_diff(live: str, desired: str) -> list[str]:
    """Return the hunks of a unified diff between two machine configs, without masking secrets."""
    return _hunks(*(go_yaml.dump_all(_comparable(config)) for config in (live, desired)))


def _hunks(before: str, after: str) -> list[str]:
    return list(difflib.unified_diff(before.splitlines(), after.splitlines(), lineterm=""))[2:]


def _finished(text: str) -> str:
    return _PLACEHOLDER.sub(f"'{SECRET_TEXT}'", text)


def _can_be_secret(path: Path, value: Any) -> bool:
    is_identity = path[1:] in (("apiVersion",), ("kind",), ("version",), ("machine", "type"))
    return not (is_identity or isinstance(value, bool) or value in (None, ""))


def _comparable(config: str) -> list[Any]:
    """
    Parse a machine config, and sort its documents and keys.

    Equal configs then look the same, whether Talos or Oxide has serialized them.
    """
    documents = documents_by_name(config)
    return go_yaml.load_all(
        go_yaml.dump_all((documents[name] for name in sorted(documents)), sort_keys=True)
    )


def _leaves(documents: Iterable[Any]) -> list[tuple[Path, Any]]:
    mappings = (document for document in documents if isinstance(document, dict))
    return [*_leaves_below((_kind(document),), document) for document in mappings]


def _leaves_below(path: Path, value: Any) -> Iterator[tuple[Path, Any]]:
    if isinstance(value, dict):
        for key, child in value.items():
            yield from _leaves_below((*path, str(key)), child)
    elif isinstance(value, list):
        for child in value:
            yield from _leaves_below((*path, _ENTRY), child)
    elif value is not None:
        yield path, value


def _kind(document: Any) -> str:
    return str(document.get("kind", "")) if isinstance(document, dict) else ""


def _keys(path: Path) -> Path:
    """
    Return a config path without the elements that stand for list entries.

    Talos accepts some fields either as a single value or as a list. Without these elements, both
    forms have the same path, so that a secret is masked in both.
    """
    return tuple(key for key in path if key != _ENTRY)
