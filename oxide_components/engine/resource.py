"""What a program declares of Oxide's own resources; their life cycles run in the plugin `oxide`."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, ClassVar, Generic

import pulumi
from pulumi.resource import DependencyResource
from pulumi.runtime import settings as runtime

from oxide_components.clients.account import Account, account_of, hcloud_provider

from .dependencies import fact
from .life_cycle import LifeCycle, P
from .own_plugin import warn_of_missing_plugin
from .properties import inputs_of

PACKAGE = "oxide"
"""Name of the plugin."""

TOKEN = "hcloud_token"
ENDPOINT = "hcloud_endpoint"
HCLOUD_PROVIDER = "hcloud_provider"
"""URN of the explicit hcloud provider that has this token. The command `oxide` reads it."""

FOR_RESOURCES = "for_resources"
"""Tells the plugin that this provider serves resources: it gets their secrets in plain text, and the engine marks them again."""

PROTECTED = "deletion_protection"
"""Tells the plugin to explain a refused destroy."""


class Resource(pulumi.CustomResource, Generic[P]):
    """
    Base of the declarations: `class Node(Resource[NodeProps], life_cycle=NodeLifeCycle)` declares an `oxide:index:Node`.

    It depends on what its options name, and on nothing that its properties come from, except for those in `asked_by`.
    """

    type_token: ClassVar[str]
    """Type in the state."""
    life_cycle: ClassVar[type[LifeCycle[Any]]]
    """What the plugin runs for it."""
    _secret_outputs: ClassVar[Sequence[str]]
    _asked_by: ClassVar[tuple[str, ...]]

    def __init_subclass__(
        cls,
        life_cycle: type[LifeCycle[P]],
        secret_outputs: Sequence[str] = (),
        asked_by: Sequence[str] = (),
    ) -> None:
        """
        Args:
            secret_outputs: Properties that only the life cycle knows.
            asked_by: Beginnings of the names of properties by which the engine asks before it replaces what they come from: it
                makes them unknown then.
        """
        super().__init_subclass__()
        cls.type_token, cls.life_cycle = f"{PACKAGE}:index:{cls.__name__}", life_cycle
        cls._secret_outputs, cls._asked_by = secret_outputs, tuple(asked_by)

    def __init__(
        self, name: str, properties: P, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        hidden = pulumi.ResourceOptions(additional_secret_outputs=list(self._secret_outputs))
        opts = pulumi.ResourceOptions.merge(opts, hidden)
        values = {
            key: value if key.startswith(self._asked_by) else fact(value)
            for key, value in inputs_of(properties).items()
        }
        super().__init__(self.type_token, name, values, opts)


class Provider(pulumi.ProviderResource):
    """
    The plugin's configuration: Hetzner's token and endpoint, as the hcloud provider has them.

    Nothing that a run has yet to make may come in here. While the engine does not know a provider's configuration, its previews
    ask neither for a check nor for a comparison, so that nothing would be refused or announced.
    """

    def __init__(
        self, name: str, parent: pulumi.Resource | None, account: Account, *, protected: bool
    ) -> None:
        warn_of_missing_plugin()
        properties = {
            TOKEN: pulumi.Output.secret(account.token) if account.token else None,
            ENDPOINT: account.endpoint or None,
            HCLOUD_PROVIDER: account.provider or None,
            FOR_RESOURCES: True,
            PROTECTED: protected or None,
        }
        # The stand-in that another language has for a parent does not tell whether it is protected.
        options = pulumi.ResourceOptions(parent=parent, protect=False)
        super().__init__(PACKAGE, f"{name}-{PACKAGE}", properties, options)


def configured_account(values: Mapping[str, Any]) -> Account:
    """Return the account in the configuration of a `Provider`."""
    token, endpoint, provider = (
        values.get(key) or "" for key in (TOKEN, ENDPOINT, HCLOUD_PROVIDER)
    )
    return Account(token=token, endpoint=endpoint, provider=provider).with_environment()


_started: dict[str, Provider] = {}
"""Providers that components have not asked for yet, by the component's name."""


def start_plugin(name: str, *, protected: bool) -> None:
    """
    Let the engine start the plugin for the component of this name, which is declared later.

    Otherwise it starts when the program has declared everything, and the program waits for it.
    """
    _started[name] = Provider(name, None, account_of(None), protected=protected)
    # No promise of the SDK's, and nothing depends on it but time.
    with suppress(ImportError):
        from pulumi.runtime.sync_await import _sync_await

        # The request goes out once the engine knows the stack.
        _sync_await(asyncio.sleep(0.05))


def with_own_provider(
    name: str,
    opts: pulumi.ResourceOptions | None,
    *,
    account: Account | None = None,
    protected: bool = False,
) -> pulumi.ResourceOptions | None:
    """
    Add a provider `<name>-oxide` to the options of a component whose resources need the plugin.

    A component inherits the provider of its parent, unless it has its own hcloud provider.
    """
    parent = opts.parent if opts else None
    if parent and parent.get_provider(f"{PACKAGE}:index:Node") and not hcloud_provider(opts):
        return opts
    _wait_in_turn()
    own = _started.pop(name, None) or Provider(
        name, parent, account or account_of(opts), protected=protected
    )
    # First, so that a provider in the caller's options takes precedence.
    return pulumi.ResourceOptions.merge(pulumi.ResourceOptions(providers=[own]), opts)


def _wait_in_turn() -> None:
    """
    Let the SDK wait for one request after the other at the end of the program.

    If it finds none there, because none has begun yet, it looks at all outputs of the program after each answer: a fifth of
    the program's time with five nodes, and most of it with a hundred.
    """
    with suppress(AttributeError):
        runtime._get_rpc_manager().rpcs.append(asyncio.ensure_future(asyncio.sleep(0)))


def in_this_stack(urn: pulumi.Input[str]) -> pulumi.Resource:
    """The resource with this URN for the options of others; none at all if it belongs to another stack."""
    here = f"urn:pulumi:{pulumi.get_stack()}::{pulumi.get_project()}::"
    found = DependencyResource("")
    found.__dict__["urn"] = pulumi.Output.from_input(urn).apply(
        lambda text: text if text.startswith(here) else ""
    )
    return found
