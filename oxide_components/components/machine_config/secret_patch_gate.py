"""
Keep invalid secret patches away from Pulumi's Talos provider.

The provider logs its errors to Pulumi's output before Oxide can redact them, and they quote the
patch. `config_validation` rejects such a patch, but a run with `--target` skips that check. Each
run therefore also decodes the secret patches with talosctl, if it is installed.
"""

from collections.abc import Sequence

import pulumi

from oxide_components.clients.talos.talosctl import current_client_problem
from oxide_components.cluster.machine_config.config_validation import decoding_error
from oxide_components.common.facts.versions import PROVIDER_CONTRACT
from oxide_components.common.mocked import is_offline
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.program_data import program_data
from oxide_components.settings.patches.newer_documents import split_patches
from oxide_components.settings.patches.secret_patches import PatchWithSecrets
from oxide_components.settings.patches.translation import translated_patches


def generate_after(component: pulumi.Resource, check: pulumi.Resource) -> None:
    """Generate the machine configs of a component only after Pulumi has checked a resource."""
    # The URN is known in the first preview, so the configs are too.
    program_data("config_checks")[component] = without_dependencies(check.urn)


def check_of(component: pulumi.Resource) -> pulumi.Output[str] | None:
    """Return the output that the machine configs of a component have to wait for, if any."""
    return program_data("config_checks").get(component)


def secret_patch_error(
    machine_type: str, contract: str, patches: Sequence[str], *, are_secret: bool
) -> str | None:
    """
    Return the error that the provider would log about patches with secrets. It may quote them.

    `are_secret` marks all patches as secret except the first, which is Oxide's own.
    """
    secret = [
        patch
        for index, patch in enumerate(patches)
        if isinstance(patch, PatchWithSecrets) or (are_secret and index > 0)
    ]
    if not secret or is_offline():
        return None
    errors: dict[tuple[str, ...], str | None] = program_data("secret_patch_errors")
    # Oxide's own patch differs from node to node, but one node of a pool is enough.
    key = machine_type, contract, *secret
    if key not in errors:
        errors[key] = _decoding_error(machine_type, contract, patches)
    return errors[key]


def _decoding_error(machine_type: str, contract: str, patches: Sequence[str]) -> str | None:
    if current_client_problem(f"v{PROVIDER_CONTRACT}.0"):
        return None
    translated = translated_patches(patches, is_worker=machine_type == "worker")
    return decoding_error(machine_type, contract, split_patches(translated)[0])
