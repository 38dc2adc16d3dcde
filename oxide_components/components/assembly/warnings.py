"""
Logs the warnings about a cluster's settings until an update has applied them.

The cluster's first and last resource each store a history. The first has that of the last update
that began, and the last that of the last update that succeeded.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.cluster.identity import protections
from oxide_components.cluster.identity.desired_versions import untested_warnings
from oxide_components.engine.component import apply_all
from oxide_components.engine.history import previous_history
from oxide_components.engine.wording import worded
from oxide_components.errors import Problem
from oxide_components.messages.redaction import SECRET_TEXT
from oxide_components.settings.checks.all_checks import default_warnings
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.needs import needs
from oxide_components.settings.outputs import input_of, pending_paths
from oxide_components.settings.policy import fingerprint, fingerprints, judge, value_needs

from .context import Assembly
from .default_provider import default_provider_warnings
from .summary import access_entry
from .unread_settings import warn_of_unread_settings


def first_history(config: ClusterConfig) -> pulumi.Input[str]:
    def history(validated: ClusterConfig) -> Any:
        if pending_paths(validated):
            # Return an unknown Output. In an update, it depends on the skipped resource.
            return input_of(config, lambda settings: settings)
        problems = fingerprints(validated.warned_of)
        values = value_needs(validated.warned_of)
        return " ".join([*protections.enabled(validated), *problems, *values, *needs(validated)])

    return config.once_validated(history)


def unmet_needs(config: ClusterConfig) -> pulumi.Input[str]:
    def unmet(validated: ClusterConfig) -> str:
        warnings = validated.warned_of.items()
        return json.dumps({text: problem.blocks for problem, text in warnings if problem.blocks})

    return config.once_validated(unmet)


def last_history(cluster: Assembly) -> pulumi.Input[str]:
    plane = cluster.control_plane
    return apply_all(
        lambda first, late, access: " ".join([first, *fingerprints(late), access]),
        first_history(cluster.config),
        cluster.late_warnings,
        access_entry(plane.kubeconfig, plane.talosconfig),
    )


def log_warnings(cluster: Assembly, last: pulumi.Resource) -> None:
    parent = cluster.scope.parent
    logged: set[str] = set()

    def log(text: str) -> None:
        if text not in logged:
            logged.add(text)
            pulumi.log.warn(text, parent)

    def log_new(texts: Mapping[Problem, str], history: list[str]) -> None:
        for problem in judge(texts, history).warnings:
            log(texts[problem])

    async def run(config: ClusterConfig) -> None:
        # Log at once what is new, because this run may fail before its last resource.
        begun = await previous_history(cluster.check)
        log_new(config.warned_of, begun)
        warn_of_unread_settings(config, begun, parent)

        applied = await previous_history(last)
        log_new(config.warned_of, applied)
        late = judge(await cluster.late_warnings.future() or (), applied).warnings
        lost = set(applied) - set(begun) - set(protections.enabled(config))
        for text in (*(problem.text() for problem in late), *protections.reminders(lost)):
            log(worded(text, await parent.urn.future(), form=config.form))

    def start(config: ClusterConfig) -> pulumi.Output[None]:
        return pulumi.Output.from_input(run(config))

    cluster.config.once_validated(start)


def late_warnings(cluster: Assembly) -> pulumi.Output[frozenset[Problem]]:
    """Return the warnings that depend on more than the settings, such as on the identity."""

    def warnings(
        config: ClusterConfig, safe_defaults: Sequence[str], *versions: str
    ) -> frozenset[Problem]:
        found = [_masked(problem, config) for problem in default_warnings(config, safe_defaults)]
        if config.rollout.untested_versions:
            found += untested_warnings(*versions)
        return frozenset([*found, *default_provider_warnings()])

    return apply_all(
        warnings,
        cluster.config.late or cluster.config,
        cluster.safe_defaults,
        cluster.identity.talos_version,
        cluster.identity.cilium_version,
        cluster.identity.kubernetes_version,
    )


def _masked(problem: Problem, config: ClusterConfig) -> Problem:
    if re.split(r"[.\[]", problem.setting)[0] not in config.secret_keys:
        return problem
    return replace(problem, value=SECRET_TEXT, evidence=fingerprint(problem))
