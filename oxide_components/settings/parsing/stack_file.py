"""Reads the details of a stack file that Pulumi does not pass to the program."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final, Self

import yaml

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.messages.config_commands import inside, is_within
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

_SUFFIXES: Final = ("yaml", "yml", "json")


@dataclass(frozen=True, kw_only=True)
class StackFile:
    """
    Details of the file `Pulumi.<stack>.yaml` that Pulumi does not pass to the program.

    They may not match the config of the current run, because `--config-file` makes Pulumi read a
    different file.
    """

    name: str = "the stack file"
    texts: Collection[str] = tuple(SETTINGS_BY_KEY)
    """
    The top-level settings in which `pulumi config set --path` cannot set a nested key. The file
    stores them not as a YAML list or mapping, but for example as one string or one secret.
    """
    mappings: set[str] = field(default_factory=set)
    """
    The paths of the settings that the file stores as YAML mappings. The keys of such a mapping are
    never encrypted, even if some of its values are.
    """
    numbers: dict[str, str] = field(default_factory=dict)
    """The original text of each number in the file, such as `1.20`, by the path of its setting."""
    outside: Mapping[str, Any] = frozendict()
    """The file's top-level entries other than `config:`."""
    stacks: Collection[str] = ()
    """Names of the stacks that have a file in the same directory."""
    inherited: set[str] = field(default_factory=set)
    """The keys that Pulumi.yaml declares, and that the stack file does not set."""
    defaults: dict[str, Any] = field(default_factory=dict)
    """The values in Pulumi.yaml by path, except for the paths that the stack file sets."""

    @classmethod
    def read(cls, root: Path, stack: str, namespace: str) -> Self:
        """
        Read the file of a stack in the project directory `root`.

        If the file is missing or invalid, return a `StackFile` with the default values.
        """
        _, project = _load(root, "Pulumi")
        directory = root / str(value_at(project, "stackConfigDir") or "")
        file, content = _load(directory, f"Pulumi.{stack}")
        defaults = {
            str(path).removeprefix(f"{namespace}:"): project_default(entry)
            for path, entry in (value_at(project, "config") or {}).items()
        }
        if not isinstance(content, dict):
            return cls(defaults=defaults)
        texts = set(SETTINGS_BY_KEY)
        stack_file = cls(
            name=file.name,
            texts=texts,
            outside={str(key): value for key, value in content.items() if key != "config"},
            stacks={path.stem.removeprefix("Pulumi.") for path in directory.glob("Pulumi.*.*")},
            inherited={str(key).partition(".")[0] for key in value_at(project, "config") or ()},
            defaults=defaults,
        )
        config = _entries(go_yaml.compose_all(file.read_bytes())[0]).get("config")
        for name, node in _entries(config).items():
            # Pulumi adds the project's name to a key without a prefix.
            if (key := name.removeprefix(f"{namespace}:")) in SETTINGS_BY_KEY:
                stack_file.inherited.discard(key)
                stack_file._walk(key, node)
                if key in stack_file.mappings or isinstance(node, yaml.SequenceNode):
                    texts.discard(key)
        return stack_file

    def without(self, paths: Collection[str]) -> Self:
        """Forget how the values at these paths were typed, because others replace them."""
        mappings = {
            mapping
            for mapping in self.mappings
            if not any(is_within(mapping, path) or is_within(path, mapping) for path in paths)
        }
        numbers = {
            number: text
            for number, text in self.numbers.items()
            if not any(is_within(number, path) for path in paths)
        }
        return replace(self, mappings=mappings, numbers=numbers)

    def _walk(self, path: str, node: yaml.Node, *, in_text: bool = False) -> None:
        self.defaults.pop(path, None)
        if isinstance(node, yaml.SequenceNode):
            for index, entry in enumerate(node.value):
                self._walk(f"{path}[{index}]", entry, in_text=in_text)
        elif isinstance(node, yaml.MappingNode):
            entries = _entries(node)
            if not in_text and [*entries] != ["secure"]:
                self.mappings.add(path)
            for key, entry in entries.items():
                self._walk(inside(path, key), entry, in_text=in_text)
        elif node.tag.endswith((":int", ":float")):
            self.numbers[path] = node.value
        elif ":" in node.value and not in_text:
            # A string can contain a YAML mapping.
            with suppress(go_yaml.YAMLError, IndexError):
                self._walk(path, go_yaml.compose_all(node.value)[0], in_text=True)


def project_default(entry: Any) -> Any:
    """Return the value of an entry under `config` in Pulumi.yaml. A mapping declares a key."""
    return entry.get("value", entry.get("default")) if isinstance(entry, dict) else entry


def has_stack_settings(root: Path, stack: str) -> bool:
    """Return whether the project in `root` has a file with settings for this stack."""
    _, project = _load(root, "Pulumi")
    _, content = _load(root / str(value_at(project, "stackConfigDir") or ""), f"Pulumi.{stack}")
    return bool(value_at(content, "config") or value_at(content, "environment"))


def project_in_working_directory(project: str) -> Path | None:
    """
    Return the working directory if it holds the project with this name.

    Pulumi passes no directory to an inline Automation API program, which can run anywhere.
    """
    directory = Path()
    _, content = _load(directory, "Pulumi")
    return directory if value_at(content, "name") == project else None


def _load(directory: Path, stem: str) -> tuple[Path, Any]:
    for file in (directory / f"{stem}.{suffix}" for suffix in _SUFFIXES):
        with suppress(OSError, go_yaml.YAMLError):
            return file, go_yaml.load(file.read_bytes())
    return directory, None


def _entries(node: yaml.Node | None) -> dict[str, yaml.Node]:
    """Return the entries of a mapping, including those that it merges with `<<`."""
    entries: dict[str, yaml.Node] = {}
    if not isinstance(node, yaml.MappingNode):
        return entries
    for key, value in node.value:
        if key.tag.endswith(":merge"):
            mappings = value.value if isinstance(value, yaml.SequenceNode) else [value]
            for merged in mappings:
                entries = _entries(merged) | entries
        else:
            entries[str(key.value)] = value
    return entries
