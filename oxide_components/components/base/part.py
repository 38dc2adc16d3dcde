"""
The base class of the components from which a cluster is composed, such as `Network`.

The constructor only stores the arguments, which are called the spec. Once the specs of all
components have been validated together, `assembly/steps` calls each component's `declare`.
"""

import inspect
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Self, get_origin

import pulumi

from oxide_components.cluster.hetzner.ownership import labelled
from oxide_components.components.guards.provider_dependencies import watch_provider_dependencies
from oxide_components.components.guards.update_warnings import with_update_warnings
from oxide_components.engine.component import child_options, title_of
from oxide_components.engine.options import warn_of_ignored_options
from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end
from oxide_components.provider.identity.cluster_identity import ClusterIdentity

from .provider_modules import load_provider_modules

_LONGEST_AWAIT = 300.0
"""Seconds for which a program may await between a component and its `CiliumRelease`."""


class Part(pulumi.ComponentResource):
    """The base class of components that can be composed into a cluster."""

    type_token: ClassVar[str]
    _is_protected = False

    def __init__(
        self, name: str, opts: pulumi.ResourceOptions | None, spec: Mapping[str, Any]
    ) -> None:
        # The attribute is private, because `pulumi.export` of a component shows its public
        # attributes, and the arguments can contain credentials.
        self._spec: Mapping[str, Any] = _copied(spec)
        own = pulumi.ResourceOptions.merge(opts, labelled(self._uid, lambda: self._labels))
        own = with_update_warnings(own)
        # Apply `depends_on` only to the children. A `WorkerPool` that itself waited for its
        # `ControlPlane` would deadlock, because the control plane's `Roster` resource waits for
        # the pool's machine configs.
        own.depends_on = None
        self._register(name, own)
        self._options = opts
        self._attached = at_program_end(
            self._require_cluster, or_when=self._is_attached, timeout=_LONGEST_AWAIT
        )
        program_data("parts")[id(self)] = self

    def _register(self, name: str, opts: pulumi.ResourceOptions | None) -> None:
        """Register the component. A `WorkerPool` with `join` has no spec, and calls only this."""
        load_provider_modules()
        watch_provider_dependencies()
        self._options = opts
        self._identity: ClusterIdentity | None = None
        self._labels: pulumi.Input[Mapping[str, str]] = {}
        super().__init__(self.type_token, name, {}, opts)
        warn_of_ignored_options(self, opts)

    @classmethod
    def of_cluster(cls, name: str, opts: pulumi.ResourceOptions) -> Self:
        """Create the component for a `Cluster`, whose settings take the place of a spec."""
        part = cls.__new__(cls)
        Part.__init__(part, name, opts, spec={})
        return part

    @classmethod
    def once_all_attached(cls) -> list[pulumi.Output[Any]]:
        """Return dependencies that fail if a component of this class never gets a cluster."""
        parts = [part for part in program_data("parts").values() if isinstance(part, cls)]
        return [part._attached.apply(lambda _: None) for part in parts if not part.identity]

    @property
    def spec(self) -> Mapping[str, Any]:
        """The component's arguments."""
        return self._spec

    @property
    def options(self) -> pulumi.ResourceOptions | None:
        """The component's resource options. Its child resources inherit `depends_on` from them."""
        return self._options

    @property
    def identity(self) -> ClusterIdentity | None:
        """
        The `ClusterIdentity` of the component's cluster. None until the cluster has been declared.
        """
        return self._identity

    @property
    def title(self) -> str:
        """
        The component's type and name, such as `Network main`. Messages about the component begin
        with it.
        """
        return title_of(self)

    def attach(
        self,
        identity: ClusterIdentity,
        labels: pulumi.Input[Mapping[str, str]],
        *after: pulumi.Resource,
    ) -> None:
        """
        Add this component to the cluster that `identity` belongs to.

        Child resources that are declared afterwards depend on `identity` and `after`, and those at
        Hetzner get the cluster's uid and `labels` as labels.
        """
        self._identity = identity
        self._labels = labels
        self.wait_for([identity, *after])

    def wait_for(self, resources: Sequence[pulumi.Input[pulumi.Resource]]) -> None:
        """Make the child resources that are declared afterwards depend on `resources`."""
        dependencies = pulumi.ResourceOptions(depends_on=resources)
        self._options = pulumi.ResourceOptions.merge(self.options, dependencies)

    def child_options(self, **options: Any) -> pulumi.ResourceOptions:
        return child_options(self, self.options, **options)

    def _uid(self) -> pulumi.Output[str]:
        return (
            self.identity.uid
            if self.identity
            else self._attached.apply(lambda identity: identity.uid)
        )

    def _is_attached(self) -> bool:
        return self.identity is not None

    def _require_cluster(self) -> ClusterIdentity:
        """
        Return the `ClusterIdentity`, or raise RunError if the component was never added to a
        cluster.

        A component without a cluster declares no child resources. If the run continued, Pulumi
        would delete the children that earlier runs created.
        """
        if self.identity is None:
            raise pulumi.RunError(
                f"{self.title} is not part of a complete cluster, so its resources cannot be "
                "declared. Pass each Network, Firewall, Image and TalosSecrets to a ControlPlane. "
                "Then declare the WorkerPools. Finally, complete the cluster with "
                'CiliumRelease("cilium", control_plane=<the ControlPlane>)'
            )
        return self.identity

    # Hide `__getattr__` from type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            """
            Let a program read an output attribute before the component's resources have been
            declared.

            Returns an output that resolves to the attribute's later value. Raises RunError for an
            attribute that is not an output, because it cannot be deferred.
            """
            hints: dict[str, Any] = {}
            for kind in type(self).__mro__:
                if issubclass(kind, Part) and kind is not Part:
                    hints |= inspect.get_annotations(kind)
            if name not in hints or self.identity:
                raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
            if get_origin(hints[name]) is not pulumi.Output:
                raise pulumi.RunError(
                    f"{self.title}: `{name}` is not available yet; read it after you declare "
                    "the CiliumRelease"
                )
            return self._attached.apply(lambda _: getattr(self, name))


def _copied(value: Any, above: tuple[int, ...] = ()) -> Any:
    """
    Return a deep copy of the dictionaries, lists and sets in a component's arguments.

    The arguments are only read when the cluster is complete, and the program may modify its own
    objects before then. `above` has the IDs of the enclosing containers, to detect cycles.
    """
    # Stop at a circular reference. Validation reports it later.
    if id(value) in above:
        return value
    if isinstance(value, Mapping):
        return {key: _copied(item, (*above, id(value))) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_copied(item, (*above, id(value))) for item in value]
    return set(value) if isinstance(value, set) else value
