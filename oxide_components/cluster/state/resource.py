"""A resource in Pulumi's state. Only this module and `edits` know the fields of its JSON."""

import builtins
import json
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, ClassVar, Self

from oxide_components.common.formats.paths import value_at
from oxide_components.common.formats.urns import name_of
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.properties import load


def from_field(key: str, default: Any) -> Any:
    """Declare an attribute that reads one of the fields that Pulumi keeps for every resource."""
    return property(lambda resource: resource.stored.get(key) or default)


def from_input(path: str, default: Any) -> Any:
    """Declare an attribute that reads an input. It has the default if missing or encrypted."""
    return property(lambda resource: _readable(value_at(resource.inputs, path), default))


def from_output(path: str, default: Any) -> Any:
    """Like `from_input`, for an output."""
    return property(lambda resource: _readable(value_at(resource.outputs, path), default))


def from_input_list(path: str, kind: type) -> Any:
    """Declare an attribute that reads an input as a list of the dataclass `kind`."""
    return property(lambda resource: _entries(value_at(resource.inputs, path), kind))


def from_output_list(path: str, kind: type) -> Any:
    return property(lambda resource: _entries(value_at(resource.outputs, path), kind))


class RecordedResource:
    """
    Any resource. A subclass in `records` adds the properties of one type.

    Properties are decoded at their first use. Without `--show-secrets`, secrets stay encrypted.
    """

    type_token: ClassVar[str] = ""
    """The type of the resources that a subclass describes."""

    urn: str = from_field("urn", "")
    type: str = from_field("type", "")
    id: str = from_field("id", "")
    parent: str = from_field("parent", "")
    provider: str = from_field("provider", "")
    """The provider's URN and ID. Empty for a component or a provider."""
    dependencies: Sequence[str] = from_field("dependencies", ())
    property_dependencies: Mapping[str, Sequence[str] | None] = from_field(
        "propertyDependencies", {}
    )
    deleted_with: str = from_field("deletedWith", "")
    errors: Sequence[str] = from_field("initErrors", ())
    """Why its last creation or update has not finished."""
    is_custom: bool = from_field("custom", False)
    is_external: bool = from_field("external", False)
    """Whether the program only looks the object up."""
    is_protected: bool = from_field("protect", False)
    is_retained: bool = from_field("retainOnDelete", False)
    is_replaced: bool = from_field("delete", False)
    """Whether this is the old object of an unfinished replacement."""
    awaits_replacement: bool = from_field("pendingReplacement", False)
    """Whether the object is deleted, and its replacement not yet created."""

    cluster_name: str = from_input("cluster_name", "")
    """Most of Oxide's own resources have it."""
    node_name: str = from_input("node_name", "")
    labels: Mapping[str, str] = from_input("labels", {})
    """The labels of an object at Hetzner."""

    def __init__(self, stored: Mapping[str, Any]) -> None:
        self.stored = stored
        """The JSON, for `State` and `edits`."""

    @classmethod
    def of_outputs(cls, urn: str, type_token: str, outputs: Mapping[str, Any]) -> Self:
        """A program gets only the outputs. Most resources repeat their inputs there."""
        return cls({"urn": urn, "type": type_token, "inputs": outputs, "outputs": outputs})

    def __repr__(self) -> str:
        return f"<{self.urn}>"

    @property
    def name(self) -> str:
        """The name in Pulumi."""
        return name_of(self.urn)

    @property
    def is_component(self) -> bool:
        return self.stored.get("custom") is False

    @property
    def provider_urn(self) -> str:
        return self.provider.rpartition("::")[0]

    @property
    def needed_urns(self) -> set[str]:
        """The resources that Pulumi can delete only after this one, except for its parent."""
        urns = {self.provider_urn, self.deleted_with, *self.dependencies}
        for of_property in self.property_dependencies.values():
            urns.update(of_property or ())
        return urns - {""}

    @cached_property
    def inputs(self) -> Mapping[str, Any]:
        """For `records` and `edits`. Other code uses `props` or a record's attributes."""
        return dict(unwrapped(self.marked_inputs))

    @cached_property
    def outputs(self) -> Mapping[str, Any]:
        """For `records` and `edits`. Other code uses `results` or a record's attributes."""
        return dict(unwrapped(self.stored.get("outputs") or {}))

    @property
    def marked_inputs(self) -> Mapping[str, Any]:
        """The inputs with their secrets still wrapped, to decide what must be masked."""
        return self.stored.get("inputs") or {}

    @property
    def latest_properties(self) -> dict[str, Any]:
        return {**self.inputs, **self.outputs}

    @property
    def declared_manifest(self) -> dict[str, Any] | None:
        """A Kubernetes object as the program has declared it. None for any other resource."""
        is_object = self.inputs.keys() >= {"apiVersion", "kind", "metadata"}
        return dict(self.inputs) if is_object else None

    @property
    def manifest(self) -> dict[str, Any]:
        """A Kubernetes object as the provider last saw it, for a class of `clients/kubernetes`."""
        return dict(self.outputs)

    def with_inputs(self, inputs: Mapping[str, Any]) -> Self:
        return self.__class__({**self.stored, "inputs": inputs})

    def read_as[R: RecordedResource](self, kind: builtins.type[R]) -> R:
        return kind(self.stored)

    def mentions(self, text: str) -> bool:
        """Return whether the text occurs anywhere in the outputs."""
        return text in str(self.outputs)

    def strings_under(self, key: str) -> Iterator[str]:
        """Yield every string that has this key, at any depth outside of secrets."""
        return _strings_under(key, self.stored)

    def props[P](self, kind: builtins.type[P]) -> P:
        """Return the inputs as the dataclass `kind`, such as `RosterProps`."""
        return load(kind, self.inputs)

    def results[P](self, kind: builtins.type[P]) -> P:
        """Return the outputs as the dataclass `kind`."""
        return load(kind, self.outputs)


def is_secret(value: Any) -> bool:
    """Return whether a value is a secret from `--show-secrets`."""
    return isinstance(value, dict) and value.keys() >= {*SECRET_SIGNATURE, "plaintext"}


def secret_value(secret: Mapping[str, str]) -> Any:
    return json.loads(secret["plaintext"])


def unwrapped(value: Any) -> Any:
    """Replace the secrets from `--show-secrets` with their values, at any depth."""
    if isinstance(value, list):
        return [unwrapped(entry) for entry in value]
    if isinstance(value, str) or not isinstance(value, Mapping):
        return value
    if is_secret(value):
        return unwrapped(secret_value(value))
    return {key: unwrapped(entry) for key, entry in value.items()}


def _readable(value: Any, default: Any) -> Any:
    is_encrypted = isinstance(value, dict) and value.keys() >= SECRET_SIGNATURE.keys()
    return default if value is None or is_encrypted else value


def _entries(values: Any, kind: type) -> list[Any]:
    return [load(kind, value) for value in _readable(values, ())]


def _strings_under(key: str, value: Any) -> Iterator[str]:
    if isinstance(value, Mapping):
        if isinstance(text := value.get(key), str):
            yield text
        value = list(value.values())
    if isinstance(value, list):
        for inner in value:
            yield from _strings_under(key, inner)
