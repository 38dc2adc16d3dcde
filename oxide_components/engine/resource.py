"""Declares Oxide's custom resources and their provider in a Pulumi program."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, ClassVar

import pulumi
from pulumi.runtime import settings as runtime

from oxide_components.clients.hetzner.account import Account, account_of, hcloud_provider
from oxide_components.common.private_names import replace_output, require
from oxide_components.errors import Form

from .dependencies import without_dependencies
from .life_cycle import LifeCycle
from .own_plugin import explain_missing_plugin, warn_of_missing_plugin
from .properties import Properties, inputs_of
from .stack_traces import without_stack_traces

PACKAGE = "oxide"
"""The name of Oxide's Pulumi package and provider plugin."""

TOKEN = "hcloud_token"
ENDPOINT = "hcloud_endpoint"
HCLOUD_PROVIDER = "hcloud_provider"
"""
The name of the provider property that records where the Hetzner token came from, as the URN of an
explicit hcloud provider. The `oxide` command reads this property from the state.
"""

FOR_RESOURCES = "for_resources"
"""
The key of a property of Oxide's provider. If it is true, the engine passes secrets to the plugin as
plain values, and marks them as secret again in the plugin's results.
"""

PROTECTED = "deletion_protection"
"""
The name of the provider property that says whether deletion protection is enabled. If it is
enabled, the plugin answers `pulumi destroy` with advice on how to disable it.
"""

FORM = "settings_form"
"""The name of the provider property that says how the program gives the settings. See `Form`."""


class Resource[P: Properties](pulumi.CustomResource):
    """
    The base class of Oxide's custom resources, whose lifecycle handlers run in Oxide's provider
    plugin.

    `class Node(Resource[NodeProps], life_cycle=NodeLifeCycle)` defines the type `oxide:index:Node`.

    Unlike in ordinary Pulumi resources, an Output that is passed as a property creates no
    dependency, unless the subclass lists that property in `keeps_dependencies`. Other dependencies
    must be set in the resource options.
    """

    type_token: ClassVar[str]
    """The Pulumi type token, such as `oxide:index:Node`."""
    life_cycle: ClassVar[type[LifeCycle[Any]]]
    """The lifecycle handler that the plugin runs for this type."""
    _secret_outputs: ClassVar[Sequence[str]]
    _keeps_dependencies: ClassVar[tuple[str, ...]]

    def __init_subclass__(
        cls,
        life_cycle: type[LifeCycle[P]],
        secret_outputs: Sequence[str] = (),
        keeps_dependencies: Sequence[str] = (),
    ) -> None:
        """
        Register the type token and the lifecycle handler of a resource class.

        Args:
            secret_outputs: The names of the outputs that the handler adds and that must be secret.
            keeps_dependencies: The name prefixes of the properties whose Outputs create Pulumi
                dependencies. Other properties create none. Before the engine replaces such a
                dependency, it calls this resource's `diff` with the property set to unknown.
        """
        super().__init_subclass__()
        cls.type_token = f"{PACKAGE}:index:{cls.__name__}"
        cls.life_cycle = life_cycle
        cls._secret_outputs = secret_outputs
        cls._keeps_dependencies = tuple(keeps_dependencies)

    @without_stack_traces
    def __init__(
        self, name: str, properties: P, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        hidden = pulumi.ResourceOptions(additional_secret_outputs=list(self._secret_outputs))
        opts = pulumi.ResourceOptions.merge(opts, hidden)
        values = {
            key: value if key.startswith(self._keeps_dependencies) else without_dependencies(value)
            for key, value in inputs_of(properties).items()
        }
        super().__init__(self.type_token, name, values, opts)


class Provider(pulumi.ProviderResource):
    """
    The provider of Oxide's resources, configured with the Hetzner token and endpoint.

    Its configuration must not depend on resources that a run has yet to create. With an unknown
    configuration, a preview skips `check` and `diff`, and so would show no errors or changes.
    """

    @without_stack_traces
    def __init__(
        self,
        name: str,
        parent: pulumi.Resource | None,
        account: Account,
        *,
        protected: bool,
        form: Form = "stack",
    ) -> None:
        warn_of_missing_plugin()
        self.form = form
        properties = {
            TOKEN: pulumi.Output.secret(account.token) if account.token else None,
            ENDPOINT: account.endpoint or None,
            HCLOUD_PROVIDER: account.provider or None,
            FOR_RESOURCES: True,
            PROTECTED: protected or None,
            FORM: None if form == "stack" else form,
        }
        # Set `protect` explicitly, because the SDK cannot inherit it from a parent that was
        # declared in another language.
        options = pulumi.ResourceOptions(parent=parent, protect=False)
        super().__init__(PACKAGE, f"{name}-{PACKAGE}", properties, options)
        explain_missing_plugin(self)


def configured_account(values: Mapping[str, Any]) -> Account:
    """
    Return the Hetzner token and endpoint from the configuration of Oxide's `Provider`, with missing
    values taken from the environment.
    """
    token, endpoint, provider = (
        values.get(key) or "" for key in (TOKEN, ENDPOINT, HCLOUD_PROVIDER)
    )
    return Account(token=token, endpoint=endpoint, provider=provider).with_environment()


def with_own_provider(
    name: str,
    opts: pulumi.ResourceOptions | None,
    *,
    account: Account | None = None,
    protected: bool = False,
    form: Form = "stack",
) -> pulumi.ResourceOptions | None:
    """
    Return a component's resource options with an Oxide provider named `<name>-oxide` added.

    If the component's parent already has an Oxide provider, the component inherits it and the
    options are returned unchanged. The exception is a component with its own hcloud provider, which
    can have a different token and so gets its own Oxide provider.
    """
    parent = opts.parent if opts else None
    if parent and parent.get_provider(f"{PACKAGE}:index:Node") and not hcloud_provider(opts):
        return opts
    require("pulumi", pulumi.Output, "future", "is_known", "is_secret", "resources")
    _wait_in_turn()
    own = Provider(name, parent, account or account_of(opts), protected=protected, form=form)
    # Merge `opts` last, so that a provider in the caller's options takes precedence.
    return pulumi.ResourceOptions.merge(pulumi.ResourceOptions(providers=[own]), opts)


def _wait_in_turn() -> None:
    """
    Speed up the end of the program by adding a dummy entry to the Pulumi SDK's pending requests.

    If a request is pending when the SDK starts to wait, the SDK awaits the requests one by one.
    Otherwise it rescans all Outputs after each response. The rescans take half of the program's CPU
    time with 20 nodes, and most of it with a hundred nodes.

    The list belongs to the run, not to the process. Programs in other processes need the entry too:
    without it, a program that fails can stop the SDK's server for hooks while that is starting,
    which crashes gRPC.
    """
    with suppress(AttributeError):
        runtime._get_rpc_manager().rpcs.append(asyncio.ensure_future(asyncio.sleep(0)))


def in_this_stack(urn: pulumi.Input[str]) -> pulumi.Resource:
    """
    Return a reference to the resource with this URN, for use in resource options.

    If the resource is in another stack, the reference gets an empty URN and has no effect.
    """
    here = f"urn:pulumi:{pulumi.get_stack()}::{pulumi.get_project()}::"
    own_urn = pulumi.Output.from_input(urn).apply(
        lambda text: text if text.startswith(here) else ""
    )
    # No public class refers to a resource by its URN.
    require("pulumi", pulumi.resource, "DependencyResource")
    reference = pulumi.resource.DependencyResource("")
    replace_output(reference, "urn", own_urn)
    return reference
