"""Records the resources and options that a Pulumi program registers."""

from dataclasses import dataclass
from typing import Any, Final

from pulumi.runtime import mocks, rpc

from .values import plain

_STACK: Final = "pulumi:pulumi:Stack"


@dataclass
class Registration:
    """One declared resource. Other resources are given by name, and secrets in plain text."""

    type: str
    name: str
    parent: str
    custom: bool
    protect: bool
    ignore_changes: list[str]
    delete_before_replace: bool
    deleted_with: str
    is_retained: bool
    dependencies: list[str]
    inputs: dict[str, Any]
    """By the names of the provider, such as `serverType`."""
    secret_inputs: set[str]
    secret_outputs: set[str]
    """The outputs that the engine must encrypt regardless of the inputs."""
    outputs: dict[str, Any]
    urn: str
    id: str


class Recorder(mocks.MockMonitor):
    """Takes the place of Pulumi's engine, and keeps what a program declares."""

    registrations: list[Registration]
    """All resources and components. Their order can differ from run to run."""
    outputs: dict[str, Any]
    """The stack outputs, with secrets in plain text."""
    secret_outputs: set[str]
    """The names of the stack outputs that contain a secret."""
    warnings: list[str]
    """The warnings that the program has logged."""

    def __init__(self, providers: mocks.Mocks) -> None:
        super().__init__(providers)
        self.registrations = []
        self.warnings = []
        self.outputs = {}
        self.secret_outputs = set()

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802  the wire's name
        response = super().RegisterResource(request)  # type: ignore[no-untyped-call]
        if request.type != _STACK:
            raw = rpc.deserialize_properties(request.object)
            self.registrations.append(
                Registration(
                    type=request.type,
                    name=request.name,
                    parent=request.parent.rsplit("::", 1)[-1] if request.parent else "",
                    custom=request.custom,
                    protect=request.protect,
                    ignore_changes=list(request.ignoreChanges),
                    delete_before_replace=request.deleteBeforeReplace,
                    deleted_with=request.deletedWith.rsplit("::", 1)[-1],
                    is_retained=request.retainOnDelete,
                    dependencies=sorted(d.rsplit("::", 1)[-1] for d in request.dependencies),
                    inputs={key: plain(value) for key, value in raw.items()},
                    secret_inputs={key for key, value in raw.items() if _holds_secret(value)},
                    secret_outputs=set(request.additionalSecretOutputs),
                    outputs=plain(rpc.deserialize_properties(response.object)),
                    urn=response.urn,
                    id=response.id,
                )
            )
        return response

    def RegisterResourceOutputs(self, request: Any) -> Any:  # noqa: N802  the wire's name
        if request.urn.split("::")[2] == _STACK and request.outputs:
            raw = rpc.deserialize_properties(request.outputs)
            self.outputs = plain(raw)
            self.secret_outputs = {key for key, value in raw.items() if _holds_secret(value)}
        return super().RegisterResourceOutputs(request)  # type: ignore[no-untyped-call]

    def of_type(self, type_token: str) -> list[Registration]:
        """Registrations of one type, such as `hcloud:index/server:Server`."""
        return [
            registration for registration in self.registrations if registration.type == type_token
        ]

    def named(self, name: str, type_token: str | None = None) -> Registration:
        """The one registration of that name. Raises LookupError if there is none, or several."""
        matches = [r for r in self.registrations if r.name == name and type_token in (None, r.type)]
        if len(matches) > 1:
            types = ", ".join(sorted(registration.type for registration in matches))
            raise LookupError(f"several resources are named {name}; also pass a type: {types}")
        if not matches:
            names = sorted({r.name for r in self.registrations if type_token in (None, r.type)})
            raise LookupError(f"no resource is named {name}; the names are {', '.join(names)}")
        return matches[0]

    def children_of(self, parent: str) -> list[tuple[str, str]]:
        """Type and name of every resource whose parent has that name, sorted."""
        return sorted((r.type, r.name) for r in self.registrations if r.parent == parent)


def _holds_secret(value: Any) -> bool:
    if rpc.is_rpc_secret(value):
        return True
    if isinstance(value, dict):
        return any(_holds_secret(entry) for entry in value.values())
    if isinstance(value, list):
        return any(_holds_secret(entry) for entry in value)
    return False
