"""Send machine configs to `oxide config`, which runs a preview and so needs no existing cluster."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.cluster.machine_config.throwaway_secrets import throwaway_secrets
from oxide_components.engine.properties import dump
from oxide_components.settings.patches.secret_patches import SecretPatch

from . import dry_run
from .documents import NodeFacts
from .given_patches import GivenPatches, patch_entries, patch_texts

type Generate = Callable[[Any, NodeFacts, Sequence[GivenPatches]], pulumi.Output[str]]
"""Generates a machine config from `ClusterArgs`, `NodeFacts` and the node's config patches."""


def reported(
    generate: Generate,
    machine_type: str,
    cluster: Mapping[str, Any],
    node: NodeFacts,
    patches: Sequence[GivenPatches],
) -> pulumi.Output[str]:
    """Generate a node's machine config, as an output that resolves once `oxide config` has it."""
    config = generate(cluster, node, patches)

    async def report() -> None:
        inputs = _Inputs()
        known = {
            key: await inputs.resolved(value, is_masked=key != "machine_secrets")
            for key, value in cluster.items()
        }
        facts = {key: await inputs.resolved(value) for key, value in dump(node).items()}
        shared = patch_entries(known.get("config_patches") or [])
        resolved_patches = [await inputs.resolved(patch) for patch in (*shared, *patches)]
        texts = patch_texts([patch for patch in resolved_patches if not _is_unknown(patch)])
        # Labels, annotations and the API's hostname can be unknown too.
        unknown: dict[str, Any] = {
            key: {} for key in ("labels", "annotations") if _is_unknown(facts.get(key))
        }
        omitted = {key: None for key in ("api_hostname",) if _is_unknown(known.get(key))}
        inputs.secrets += [patch for patch in texts if isinstance(patch, SecretPatch)]
        is_new = isinstance(known["machine_secrets"], pulumi.Output)
        if (text := await config.future()) is None:
            # Generate it again from plain values: Pulumi skips invokes that use outputs of a new
            # resource.
            secrets = throwaway_secrets() if is_new else known["machine_secrets"]
            plain = {**known, **omitted, "machine_secrets": secrets, "config_patches": []}
            text = await generate(plain, replace(node, **facts | unknown), texts).future()
        desired = dry_run.DesiredConfig(
            cluster=_text(known["name"]),
            node=_text(facts["name"]),
            pool=node.pool,
            machine_type=machine_type,
            text=text or "",
            has_placeholder_secrets=is_new,
            unknown_patches=sum(map(_is_unknown, resolved_patches)) + len(unknown) + len(omitted),
        )
        dry_run.send(config=desired, secrets=inputs.secrets)

    # Make the returned config depend on the report. Otherwise a component's plugin could exit
    # before sending it, because the plugin waits only for outputs that resources use.
    reported: pulumi.Output[None] = pulumi.Output.from_input(report())
    return pulumi.Output.secret(reported.apply(lambda _: config))


class _Inputs:
    """Resolves Pulumi inputs, and collects secret values so that `oxide config` can mask them."""

    def __init__(self) -> None:
        self.secrets: list[Any] = []

    async def resolved(self, value: Any, *, is_masked: bool = True) -> Any:
        """Return the plain value, or an output if it is unknown. Resolve lists entry by entry."""
        if isinstance(value, list | tuple):
            return [await self.resolved(entry) for entry in value]
        output: pulumi.Output[Any] = pulumi.Output.from_input(value)
        if not await output.is_known():
            return output
        plain = await output.future()
        if is_masked and await output.is_secret():
            self.secrets.append(plain)
        return plain


def _is_unknown(resolved: object) -> bool:
    return isinstance(resolved, pulumi.Output)


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""
