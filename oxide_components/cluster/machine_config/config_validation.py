"""
Validate machine configs with talosctl, before any server gets them.

One complete machine config is validated for each `NodeProfile`, that is, for each worker pool and
for the control planes. The config is generated from the real patches and dummy machine secrets, so
that validation also works in the first preview, when the real secrets do not exist yet. Only new
and changed profiles are validated.
"""

import json
import re
from bisect import bisect_left
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, replace
from functools import cache
from pathlib import Path
from typing import Any, Final

from oxide_components.clients.talos.config_errors import Rejection, rejections_in
from oxide_components.clients.talos.talosctl import (
    Talosctl,
    TalosError,
    client_problem,
    current_client_problem,
)
from oxide_components.common.facts.document_kinds import (
    CONFLICTING_KINDS,
    NEWER_KINDS,
    PROVIDER_KINDS,
)
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.facts.talosctl_versions import TALOSCTL_PAGE, talosctl_for
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, contract_of
from oxide_components.common.formats import go_yaml
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.history import HistoryProps
from oxide_components.engine.properties import Secret, is_known, load, record
from oxide_components.errors import WARNING, Level, Problem, listed
from oxide_components.messages.redaction import SECRET_TEXT, on_one_line, without_values
from oxide_components.settings.checks.node_profiles import NodeProfile
from oxide_components.settings.checks.profile_checks import profile_problems
from oxide_components.settings.patches.combined_patches import Patch, documents_of
from oxide_components.settings.patches.disk_encryption import (
    protection_documents,
    volumes_without_keys,
)
from oxide_components.settings.patches.machine_config_patches import documents
from oxide_components.settings.patches.newer_documents import split_patches
from oxide_components.settings.patches.patch_parts import parts_of
from oxide_components.settings.patches.secret_patches import fixed_reason, lines_of
from oxide_components.settings.patches.translation import pieces_of, translated_patches
from oxide_components.settings.policy import (
    Verdict,
    assumed_history,
    fingerprints,
    is_new_need,
    judge,
)
from oxide_components.settings.safe_defaults import (
    ENCRYPTED_DISKS,
    ISOLATED_WORKLOADS,
    TRIMMED_FILESYSTEMS,
)

from .secret_drift import as_secrets_file
from .throwaway_secrets import throwaway_secrets

_MAX_ATTEMPTS: Final = 30
"""How often a config is generated again, each time without the part that has failed."""

_MAX_OPEN_FILES: Final = 32
"""For each talosctl call. Open files keep secrets off the disk on Linux, but macOS allows 256."""


@record
class ValidatedProps(HistoryProps):
    """Properties of a resource that validates machine configs in its `check` method."""

    node_profiles: Secret = ""
    """
    The config patches of each worker pool and of the control planes, as a string that
    `packed_profiles` has encoded. Empty if an older Oxide release, which did not validate configs,
    wrote the state.
    """
    talos_version: str = ""
    contract: str = ""
    is_restore: bool | None = None
    choices: Mapping[str, bool] | None = None
    """See `settings.safe_defaults`. None for a joining pool."""
    safe_defaults: Sequence[str] | None = None
    """The settings whose safe default applies to this cluster. None in a state before 0.15."""
    unmet_needs: Secret = ""
    """As JSON, the `Problem.blocks` of each warning, by its text."""
    awaits_talosctl: bool | None = None
    """
    Whether validation was skipped because no suitable talosctl was found. If so, a later run
    validates the machine configs.
    """


def packed_profiles(profiles: Sequence[NodeProfile]) -> str:
    """
    Serialize and compress `NodeProfile` objects, for the property `ValidatedProps.node_profiles`.
    """

    def fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        # Earlier releases did not write these fields, and a changed text is validated again.
        unset = ("has_secret_values", False), ("has_csi", False)
        return dict(pair for pair in pairs if pair not in unset)

    return pack(json.dumps([asdict(profile, dict_factory=fields) for profile in profiles]))


def unpacked_profiles(packed: str) -> list[NodeProfile]:
    return [load(NodeProfile, fields) for fields in json.loads(unpack(packed))] if packed else []


def with_validation_state[P: ValidatedProps](olds: ValidatedProps | None, news: P) -> P:
    """
    Return a resource's new inputs (`news`), and record in them whether validation has to be
    postponed.

    `awaits_talosctl` is set if the machine configs need validation, but no suitable talosctl is
    installed. A later run then validates the configs.
    """
    if _is_due(olds, news) and client_problem(news.talos_version):
        return replace(news, awaits_talosctl=True)
    return news


def with_default_protections[P: ValidatedProps](news: P) -> P:
    """Add the protections that the cluster's nodes have by default to the profiles."""
    defaults = set(news.safe_defaults or ()) - set(news.choices or ())
    if not (defaults and news.node_profiles and is_known(news.node_profiles)):
        return news

    def protected(profile: NodeProfile) -> NodeProfile:
        volumes = volumes_without_keys(patch.text for patch in profile.patches)
        added = protection_documents(
            volumes if ENCRYPTED_DISKS in defaults else (),
            isolates=ISOLATED_WORKLOADS in defaults,
            trims=TRIMMED_FILESYSTEMS in defaults,
        )
        # A profile without any patch only records its pool.
        if not (profile.patches and added):
            return profile
        return replace(profile, patches=[Patch(text=go_yaml.dump_all(added)), *profile.patches])

    return replace(news, node_profiles=packed_profiles(list(map(protected, _profiles(news)))))


def need_refusals(olds: ValidatedProps | None, news: ValidatedProps) -> list[str]:
    """Return the warnings that are errors, because this update adds a need that cannot be met."""
    if not (news.unmet_needs and is_known(news.unmet_needs)):
        return []
    recorded = olds.history.split() if olds else []
    return [
        text
        for text, needs in json.loads(news.unmet_needs).items()
        if any(is_new_need(need, recorded) for need in needs)
    ]


def config_refusals(
    olds: ValidatedProps | None,
    news: ValidatedProps,
    namespace: str = "oxide",
    *,
    warn: bool = False,
) -> list[str]:
    """
    Validate the machine configs in a resource's new inputs (`news`), and return an error message
    for each new problem.

    Problems that the previous inputs (`olds`) already had are not errors.

    Besides talosctl's validation, Oxide runs its own checks of the patches. Pass `warn=True` to log
    the warnings of these checks. Leave it False if the validation of the stack's settings has
    already logged them.
    """
    if not _is_due(olds, news):
        return []
    refused, warnings = _own_problems(olds, news)
    warnings = warnings if warn else []
    if news.awaits_talosctl:
        reason = client_problem(news.talos_version)
        log_warning(news.urn, f"the machine configs were not validated: {reason}")
        refused += _unvalidated_secrets(olds, news)
    else:
        for problem in _talos_problems(olds, news):
            (warnings if problem.is_warning else refused).append(problem)
    for text in dict.fromkeys(problem.text(namespace) for problem in warnings):
        log_warning(news.urn, text)
    return list(dict.fromkeys(problem.text(namespace) for problem in refused))


def _unvalidated_secrets(olds: ValidatedProps | None, news: ValidatedProps) -> Iterator[Problem]:
    """Yield a problem for each secret patch that no earlier update has had."""
    if olds and not olds.node_profiles:
        # The release that wrote this state recorded no patches, so none is known to be new.
        return
    recorded = {patch.text for profile in _profiles(olds) for patch in profile.patches}
    for patch in (*profile.patches for profile in _profiles(news)):
        if (patch.is_secret or patch.has_secret_values) and patch.text not in recorded:
            yield Problem(
                patch.setting,
                SECRET_TEXT,
                "is new or changed, and talosctl has to validate it first, because Pulumi's Talos "
                "provider prints the values of an invalid patch",
                f"install talosctl {talosctl_for(news.talos_version)} ({TALOSCTL_PAGE})",
            )


def decoding_error(machine_type: str, contract: str, patches: Sequence[str]) -> str | None:
    """Return talosctl's error, which may quote secrets, if it cannot apply patches to a config."""
    with Talosctl("") as talosctl:
        try:
            _Validator(talosctl, contract).generated(patches, is_worker=machine_type == "worker")
        except TalosError as error:
            return "\n".join(rejection.text for rejection in rejections_in(error))
    return None


def remaining_problems(
    profiles: Sequence[NodeProfile], talos_version: str, rejected: Collection[str]
) -> list[Problem]:
    """
    Return the errors that talosctl finds, after Oxide's own checks have rejected some patches.

    `rejected` has the settings of these patches.
    """
    if current_client_problem(talos_version):
        return []
    readable = [
        replace(profile, patches=[patch for patch in profile.patches if documents(patch.text)])
        for profile in profiles
    ]
    props = ValidatedProps(
        node_profiles=packed_profiles(readable),
        talos_version=talos_version,
        contract=contract_of(talos_version),
    )
    return _talos_problems(None, props, rejected)


def _is_due(olds: ValidatedProps | None, news: ValidatedProps) -> bool:
    if not all(
        value and is_known(value)
        for value in (news.node_profiles, news.talos_version, news.contract)
    ):
        return False
    return (
        olds is None
        or bool(olds.awaits_talosctl)
        or olds.node_profiles != news.node_profiles
        or _minor(olds.talos_version) != _minor(news.talos_version)
    )


def _minor(version: str) -> list[str]:
    return version.split(".")[:2]


def _profiles(props: ValidatedProps | None) -> list[NodeProfile]:
    return unpacked_profiles(props.node_profiles) if props else []


def _own_problems(olds: ValidatedProps | None, news: ValidatedProps) -> Verdict:
    """Run Oxide's own checks of the patches, without talosctl."""

    def problems(props: ValidatedProps) -> Iterator[Problem]:
        for profile in _profiles(props):
            yield from profile_problems(profile, props.talos_version)

    # If the state has no patches, not even Oxide's own, an earlier release or a different resource
    # has validated the cluster.
    history = assumed_history(may_exist=olds is not None, is_restore=bool(news.is_restore))
    if olds and any(profile.patches for profile in _profiles(olds)):
        history = fingerprints(problems(olds))
    return judge(problems(news), history)


def _talos_problems(
    olds: ValidatedProps | None, news: ValidatedProps, reported: Collection[str] = ()
) -> list[Problem]:
    """
    Validate the changed machine configs with talosctl, and return a `Problem` for each error.

    If several pools have the same error, a single `Problem` names all of them. `reported` has the
    settings of the patches that Oxide has already rejected.
    """
    validated = _validated(olds, news)
    changed = [
        profile
        for profile in _profiles(news)
        if profile.pool not in validated or validated[profile.pool].patches != profile.patches
    ]
    if not changed:
        return []
    with Talosctl("") as talosctl, ThreadPoolExecutor(4) as threads:
        validator = _Validator(talosctl, news.contract)
        results = zip(changed, threads.map(validator.rejections, changed), strict=True)
        rejected = [(profile, rejections) for profile, rejections in results if rejections]
        if not rejected:
            return _unjudged(changed, talosctl, news.talos_version)
        client = talosctl.client_version()
        is_same_minor = _minor(client) == _minor(news.talos_version)
        pools: dict[tuple[str, str, str, Level], list[NodeProfile]] = {}
        for profile, rejections in rejected:
            tolerated: Collection[Rejection] = ()
            if profile.pool in validated:
                tolerated = [error for error, _ in validator.rejections(validated[profile.pool])]
            elif olds and not olds.node_profiles and not (profile.has_servers and is_same_minor):
                # An earlier Oxide release may have accepted these patches, so only warn. The
                # exception is a config that existing nodes would have to run although their own
                # Talos version rejects it.
                tolerated = [error for error, _ in rejections]
            for error, patch in rejections:
                # Oxide's own checks of a patch find no structural errors.
                if patch.setting in reported and not error.is_structural:
                    continue
                level: Level = WARNING if error in tolerated else "refused"
                reason = _shown(error, patch, profile.patches)
                key = patch.setting, reason, _fix(patch.setting, error), level
                pools.setdefault(key, []).append(profile)
    note = (
        f" (checked by talosctl {client}, which is for another Talos version; if the config is "
        f"correct, use talosctl {news.talos_version})"
    )
    return [
        Problem(
            setting or "talos",
            f"Talos refuses the machine config of {_nodes(profiles)}:",
            reason,
            fix + ("" if is_same_minor else note),
            level=level,
        )
        for (setting, reason, fix, level), profiles in pools.items()
    ]


def _unjudged(profiles: Sequence[NodeProfile], talosctl: Talosctl, version: str) -> list[Problem]:
    """
    Return a problem for each config document that cannot be validated for the nodes' Talos
    `version`.

    A document cannot be validated if Oxide does not know its kind and talosctl has a different
    minor version than the nodes. Such a talosctl may accept kinds that the nodes reject.
    """
    unknown = [
        document
        for profile in profiles
        for document in documents_of(profile.patches)
        if document.kind not in (None, *PROVIDER_KINDS, *NEWER_KINDS, *CONFLICTING_KINDS)
    ]
    if not unknown or _minor(client := talosctl.client_version()) == _minor(version):
        return []
    reason = (
        f"cannot be checked for Talos {version}: Oxide does not know this kind, and talosctl "
        f"{client} is for another Talos version"
    )
    return [
        document.problem("kind", document.kind, reason, f"use talosctl {version}")
        for document in unknown
    ]


def _validated(olds: ValidatedProps | None, news: ValidatedProps) -> dict[str, NodeProfile]:
    """
    Return the `NodeProfile` objects whose machine configs the previous run has validated, by pool
    name.

    The result is empty if that run skipped the validation, or used a different Talos minor version.
    """
    if not olds or olds.awaits_talosctl or _minor(olds.talos_version) != _minor(news.talos_version):
        return {}
    return {profile.pool: profile for profile in _profiles(olds)}


def _fix(setting: str, error: Rejection) -> str:
    if not setting:
        return (
            "your config patches are not the cause, so check the nodes' labels, annotations and "
            "taints, and the version of talosctl"
        )
    if error.absent_target is not None:
        fix = "remove the deletion, or give it only to the nodes that have this value"
        if NOT_A_LOAD_BALANCER_TARGET in error.text:
            fix += " (only control planes have this label, and without workers Oxide already deletes it)"
        return fix
    return error.fix or "correct the patch"


def _nodes(profiles: Sequence[NodeProfile]) -> str:
    pools = list(dict.fromkeys(profile.pool for profile in profiles if profile.is_worker))
    names = [] if all(profile.is_worker for profile in profiles) else ["the control planes"]
    if pools:
        names.append(f"pool{'s' * (len(pools) > 1)} {listed(pools)}")
    return " and ".join(names)


def _shown(error: Rejection, patch: Patch, patches: Sequence[Patch]) -> str:
    """Return a Talos error message without the values of secret patches."""
    if error.common_mistake:
        return error.common_mistake
    text = error.text
    if not patch.is_secret:
        if is_absent := error.absent_target is not None:
            text = f"the patch deletes {error.absent_target}, which does not exist"
        for piece in pieces_of(patch.text):
            text = piece.as_written(text)
        secrets = [other.text for other in patches if other.is_secret or other.has_secret_values]
        # An error in decoding or applying a patch quotes no other patch.
        if not secrets or ((error.stops_generation or is_absent) and not patch.has_secret_values):
            return on_one_line(text)[:400]
        return without_values(text, go_yaml.values(*secrets))[:400]
    words = set(re.findall(r"\w+", " ".join(go_yaml.values(patch.text))))
    if re.fullmatch(r"[A-Za-z .,()]+", text) and words.isdisjoint(re.findall(r"\w+", text)):
        return text
    lines = lines_of(text, patch.text) if patch.has_lines else ""
    return f"{lines or 'the patch'} (a secret, not shown) {fixed_reason(text)}"


class _Validator:
    """Generates machine configs with talosctl, and validates them."""

    def __init__(self, talosctl: Talosctl, contract: str) -> None:
        self._talosctl = talosctl
        self._contract = contract
        self._secrets = json.dumps(as_secrets_file(throwaway_secrets()))

    def rejections(self, profile: NodeProfile) -> list[tuple[Rejection, Patch]]:
        """
        Validate the machine config of one pool or of the control planes, and return each error
        message with the patch that causes it.

        talosctl stops at the first patch that it cannot apply. To find the other errors, that patch
        is replaced by its parts, and a part that fails is left out.
        """
        originals = {patch.setting: patch for patch in profile.patches}
        patches = list(profile.patches)
        rejections = []
        for _ in range(_MAX_ATTEMPTS):
            origins = self._origins(replace(profile, patches=patches))
            rejections += [(error, originals[patches[at].setting]) for error, at in origins.items()]
            failed = next((at for error, at in origins.items() if error.stops_generation), None)
            if failed is None or not (patch := patches[failed]).setting:
                break
            patches[failed : failed + 1] = [
                replace(patch, text=part) for part in parts_of(patch.text)
            ]
        return rejections

    def _origins(self, profile: NodeProfile) -> dict[Rejection, int]:
        """Map each error message to the index of the patch that causes it."""

        @cache
        def errors_up_to(index: int) -> list[Rejection]:
            return self.errors(replace(profile, patches=profile.patches[: index + 1]))

        def origin(error: Rejection) -> int:
            return bisect_left(range(last), True, key=lambda index: error in errors_up_to(index))

        last = len(profile.patches) - 1
        return {error: origin(error) for error in errors_up_to(last)}

    def errors(self, profile: NodeProfile) -> list[Rejection]:
        """
        Generate and validate the machine config of one pool or of the control planes, and return
        talosctl's error messages.

        The messages may quote secrets.
        """
        try:
            texts = [patch.text for patch in profile.patches]
            # Like the provider, talosctl 1.13 crashes on the deletion of an absent document.
            older, newer = split_patches(translated_patches(texts, is_worker=profile.is_worker))
            texts = [*older, *newer]
            with self._talosctl.file(self.generated(texts, is_worker=profile.is_worker)) as config:
                self._talosctl.offline("validate", "--mode=cloud", f"--config={config}")
        except TalosError as error:
            return rejections_in(error)
        return []

    def generated(self, patches: Sequence[str], *, is_worker: bool) -> str:
        role = "worker" if is_worker else "control-plane"
        with self._talosctl.file(self._secrets) as secrets, self._files(patches) as files:
            return self._talosctl.offline(
                *("gen", "config", "preview", "https://preview:6443", "--output=-"),
                f"--output-types={role.replace('-', '')}",
                f"--talos-version={self._contract}",
                # Any Kubernetes version works: it only sets image tags, which talosctl does not
                # validate.
                f"--kubernetes-version={DEFAULT_KUBERNETES_VERSION}",
                f"--with-secrets={secrets}",
                "--with-docs=false",
                "--with-examples=false",
                *(f"--config-patch-{role}=@{file}" for file in files),
            )

    @contextmanager
    def _files(self, patches: Sequence[str]) -> Iterator[list[Path]]:
        if len(patches) <= _MAX_OPEN_FILES:
            with ExitStack() as files:
                yield [files.enter_context(self._talosctl.file(patch)) for patch in patches]
            return
        with scratch_directory() as directory:
            paths = [directory / str(index) for index in range(len(patches))]
            for path, patch in zip(paths, patches, strict=True):
                path.touch(0o600)
                path.write_bytes(patch.encode())
            yield paths
