"""
Refuses a destroy before its first step, if `DestroyGuard` would refuse it too late.

The guard holds back only what it depends on. Before Pulumi reaches it, the program's own resources
are deleted, or dropped from the state if they have `deleted_with`. A refresh with another project's
token also drops the cluster. The provider's `Configure` comes earlier, although older versions of
Pulumi do not wait for its result.
"""

import shlex
from pathlib import Path

from oxide_components.cluster.state.records import ApiGateRecord, CleanupRecord, GuardRecord
from oxide_components.cluster.state.stack_objects import StackState, read_stack_state
from oxide_components.cluster.storage.kept_volumes import withdrawn_deletion_refusal
from oxide_components.common.formats.project_file import always_refreshes
from oxide_components.common.formats.urns import is_in_oxide
from oxide_components.engine.command_line import EngineCommand, engine_command
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

from .obstacles import DestroyGuardProps, OwnObjects, destroy_refusal
from .own_providers import own_provider_refusal


def check_destroy(provider_urn: str, run: Run) -> None:
    command = engine_command()
    if command.operation != "destroy":
        return
    state = read_stack_state(provider_urn)
    _check_guard(command, state, provider_urn, run)
    # A partial destroy has deleted the guard, and these checks are still needed.
    for cleanup in state.of(CleanupRecord):
        is_own = cleanup.provider_urn == provider_urn
        if is_own and (refusal := withdrawn_deletion_refusal(cleanup, state, run)):
            raise OxideError(refusal)
    for gate in state.of(ApiGateRecord):
        is_own = gate.provider_urn == provider_urn
        if is_own and (refusal := own_provider_refusal(gate, state, run)):
            raise OxideError(refusal)


def _check_guard(command: EngineCommand, state: StackState, provider_urn: str, run: Run) -> None:
    guard = _deleted_guard(state, provider_urn)
    if guard is None:
        return
    # Components and providers have no provider, and their deletion loses nothing.
    types = {resource.type for resource in state.unguarded_by(guard.urn) if resource.provider}
    has_objects = any(type_token.startswith("kubernetes:") for type_token in types)
    run.shared(OwnObjects, guard.urn).were_absent = not has_objects
    has_unguarded = bool(types)
    will_refresh = _refreshes(command)
    if not (has_unguarded or will_refresh):
        return
    refusal = _protection_refusal(command, state, guard, run) if has_unguarded else None
    if not refusal and (props := guard.readable_props(DestroyGuardProps, run)):
        refusal = destroy_refusal(props, state, is_forecast=True, will_refresh=will_refresh)
    if refusal:
        raise OxideError(refusal)


def _refreshes(command: EngineCommand) -> bool:
    return always_refreshes(Path.cwd()) if command.refreshes is None else command.refreshes


def _deleted_guard(state: StackState, provider_urn: str) -> GuardRecord | None:
    for guard in state.of(GuardRecord):
        if guard.provider_urn == provider_urn:
            # If `--exclude` keeps the guard's component, Pulumi may keep the guard too.
            is_certain = state.scope.is_certain or guard.parent in state.scope.urns
            return guard if is_certain and guard.urn in state.scope.urns else None
    return None


def _protection_refusal(
    command: EngineCommand, state: StackState, guard: GuardRecord, run: Run
) -> str | None:
    if command.ignores_protection:
        return None
    # The program may have removed a protection that the state has. If not, the preview fails.
    is_left_to_preview = command.runs_program and not command.skips_preview
    if is_left_to_preview and _refreshes(command):
        # A refresh also takes `run.is_protected` from the state.
        return None
    if run.is_protected and (guard.is_protected or command.runs_program):
        return (
            "Nothing was deleted, because the cluster has deletion protection. To disable it, set "
            "deletionProtection to false and run `pulumi up`. If the cluster is down, see "
            "docs/destroy.md#destroying-a-broken-cluster"
        )
    return None if is_left_to_preview else _protected_resources_refusal(command, state)


def _protected_resources_refusal(command: EngineCommand, state: StackState) -> str | None:
    protected = [
        resource.urn
        for resource in state.resources
        if resource.is_protected and resource.urn in state.scope.urns
    ]
    if command.runs_program:
        # The program has disabled the protection that the state still has for the cluster.
        protected = [urn for urn in protected if not is_in_oxide(urn)]
    if not protected:
        return None
    sentences = ["Nothing was deleted, because the stack has protected resources"]
    # The option would otherwise keep a cluster, and delete its applications.
    if not any(map(is_in_oxide, state.with_dependencies(protected))):
        sentences.append("To keep them, run `pulumi destroy --exclude-protected`")
    unprotect = f"pulumi state unprotect {shlex.join(protected)}"
    sentences.append(f"To let a destroy delete them and their data, run `{unprotect}`")
    if command.runs_program:
        sentences.append("Also remove their `protect` option, or the destroy stops halfway")
    return ". ".join(sentences)
