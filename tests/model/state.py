"""The state that the model's engine keeps, in the form in which `pulumi stack export` shows it."""

import contextlib
import io
import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from typing import Any

from pulumi.runtime.rpc import UNKNOWN

from oxide_components.commands.recovery.recover import recover
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.provider.hetzner.deletion_resource import SUFFIX, Deletion

from .program import Goal, resolve_tokens, with_unknowns
from .world import KilledError


@dataclass(kw_only=True)
class Resource:
    """One resource in the state."""

    urn: str
    type: str
    name: str
    id: str
    inputs: dict[str, Any]
    outputs: dict[str, Any]
    dependencies: list[str] = field(default_factory=list)
    deleted_with: str = ""
    protect: bool = False
    init_errors: list[str] = field(default_factory=list)

    def update_metadata(self, goal: Goal, inputs: dict[str, Any]) -> None:
        """Update the fields that the engine saves even if the resource is unchanged."""
        self.inputs = inputs
        self.dependencies = list(goal.dependencies)
        self.deleted_with = deletion_of(goal)
        self.protect = goal.protect


@dataclass(kw_only=True)
class State:
    """Resources by URN, and operations whose end the engine did not see."""

    resources: dict[str, Resource] = field(default_factory=dict)
    pending: list[Resource] = field(default_factory=list)

    def dependents(self, urn: str) -> list[str]:
        """The resources that must be deleted before this one."""
        return [r.urn for r in self.resources.values() if urn in (*r.dependencies, r.deleted_with)]

    def forget(self, urn: str) -> None:
        """Remove a resource from the state and from the dependencies of others."""
        del self.resources[urn]
        for resource in self.resources.values():
            if urn in resource.dependencies:
                resource.dependencies.remove(urn)

    def exported(self) -> dict[str, Any]:
        """As `pulumi stack export` prints it."""
        return {
            "deployment": {
                "resources": [asdict(resource) for resource in self.resources.values()],
                "pending_operations": [
                    {"type": "creating", "resource": asdict(resource)} for resource in self.pending
                ],
            }
        }

    def load(self, exported: dict[str, Any]) -> None:
        """As `pulumi stack import` reads it."""
        deployment = exported["deployment"]
        self.resources = {
            resource["urn"]: _loaded(resource) for resource in deployment["resources"]
        }
        self.pending = [
            Resource(**operation["resource"]) for operation in deployment["pending_operations"]
        ]


def _loaded(resource: dict[str, Any]) -> Resource:
    fields = {key: value for key, value in resource.items() if key not in ("custom", "provider")}
    return Resource(**{"name": resource["urn"].rpartition("::")[2], **fields})


def deletion_of(goal: Goal) -> str:
    """The URN of the `Deletion` that deletes a resource in place of its provider, if any."""
    if not goal.deleted_with.endswith(SUFFIX):
        return ""
    return goal.urn.replace(goal.type, Deletion.type_token) + SUFFIX


def resource_of(goal: Goal, id_: str, inputs: dict[str, Any], outputs: dict[str, Any]) -> Resource:
    """A resource as it is recorded."""
    return Resource(
        urn=goal.urn,
        type=goal.type,
        name=goal.name,
        id=id_,
        inputs=inputs,
        outputs=outputs,
        dependencies=list(goal.dependencies),
        deleted_with=deletion_of(goal),
        protect=goal.protect,
    )


@dataclass
class Run:
    """The result of one `up`."""

    ops: list[tuple[str, str, str]] = field(default_factory=list)
    """Operation, type and name of every changed resource, in order."""
    failures: dict[str, str] = field(default_factory=dict)
    announced: list[str] = field(default_factory=list)
    """The messages of the preview, each after the name of its resource's node."""
    refused: bool = False
    """The preview failed; nothing was touched."""
    interrupted: bool = False
    killed: bool = False

    @property
    def ok(self) -> bool:
        """Whether everything was done."""
        return not (self.failures or self.interrupted or self.killed)


class Cli:
    """The pulumi command, as `oxide recover` calls it."""

    stack = None

    def __init__(self, engine: Any, goals: tuple[Goal, ...]) -> None:
        self._engine = engine
        self._goals = goals

    def show(self, *args: str) -> int:
        """Run `refresh` or `up`, and return the exit code."""
        if args[0] == "refresh":
            assert "--clear-pending-creates" in args
            return 0 if self._engine.refresh().ok else 255
        assert args[0] == "up", args
        return 0 if self._engine.up(self._goals).ok else 255

    def read(self, *args: str, **environment: str) -> str:
        """Run `cancel`, `stack export`, or a preview of the Hetzner objects to create."""
        if PLAN_DATA in environment:
            # This preview looks for charts that fail during an outage, and the model has none.
            return "{}"
        if args[0] == "preview":
            return json.dumps({"steps": [*self._creations()]})
        exported = self._engine.state.exported() if args[:2] == ("stack", "export") else {}
        return json.dumps(exported)

    def _creations(self) -> Iterator[dict[str, Any]]:
        for goal in self._goals:
            if goal.type.startswith("hcloud:") and goal.urn not in self._engine.state.resources:
                inputs = with_unknowns(resolve_tokens(goal.inputs, self._engine._resolve_token))
                planned = asdict(resource_of(goal, "", {}, {}))
                planned |= {"custom": True, "provider": "", "inputs": inputs}
                text = json.dumps(planned, default=lambda _unknown: UNKNOWN)
                yield {"op": "create", "newState": json.loads(text)}

    def write(self, text: str, *args: str) -> None:
        """Run `stack import`."""
        assert args == ("stack", "import"), args
        self._engine.state.load(json.loads(text))


def oxide_recover(engine: Any, goals: tuple[Goal, ...]) -> bool:
    """Run the real recovery command, and return whether it succeeded."""
    with engine.use_fakes(), _quiet(), contextlib.suppress(KilledError):
        return recover(Cli(engine, goals), confirmed=True) == 0  # type: ignore[arg-type]
    # It was killed while it waited for the Kubernetes API.
    return False


@contextlib.contextmanager
def _quiet() -> Iterator[None]:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        yield
