"""
The protections of a cluster, and the warning for an update that turns one off.

Each is read from the old and new inputs of a resource that already records it, so the warnings also
work for stacks of earlier releases. The plugin compares the inputs of Oxide's resources, and
`components/guards/update_warnings` those of other providers.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_network
from itertools import product
from typing import Any, Final

from oxide_components.clients.hetzner.api import FIREWALL
from oxide_components.cluster.addons.metadata_policy import METADATA_ADDRESS
from oxide_components.cluster.hetzner.manual_changes import is_admin_rule, is_ingress_rule
from oxide_components.cluster.machine_config.config_validation import unpacked_profiles
from oxide_components.cluster.state.resource_types import RELEASE_TYPE, ResourceType
from oxide_components.common.facts.naming import ETCD_BACKUP_ROLE
from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.engine.properties import is_fully_known
from oxide_components.errors import Problem, listed
from oxide_components.messages.redaction import SECRET_TEXT
from oxide_components.settings.chart_lists import is_encrypted, mappings_in
from oxide_components.settings.patches.combined_patches import documents_of
from oxide_components.settings.patches.patch_protections import (
    ENCRYPTS,
    IsOn,
    isolates_workloads,
    signs_kubelet_certificates,
)
from oxide_components.settings.policy import never_failing
from oxide_components.settings.schema.charts import ENCRYPTED_VOLUMES
lazy from oxide_components.settings.schema.settings import Settings

type _SettingsTest = Callable[[Settings], object]
"""An alias, because a dataclass would load the lazy import."""

type Comparison = Callable[[Any, Any], str | None]
"""Takes an input's old and new value. Returns the value to show if the protection is lost."""

_WITH_PATCHES: Final = "false, together with the changed patches,"


@dataclass(frozen=True)
class Protection:
    setting: str
    source: tuple[Sequence[str], str]
    """The resource types that record the protection, and the name of the input."""
    compare: Comparison
    effect: str
    fix: str = ""
    """Empty for a switch that users can only have turned off on purpose, by its name."""
    shows_input: bool = False
    """Whether `compare` returns a part of the input, which may be a secret."""
    is_on: _SettingsTest = lambda _: False
    """For `reminders`. Set it if an update records the source before it changes the cluster."""


def _switch(is_on: Callable[[Any], object], shown: str = "false") -> Comparison:
    return lambda old, new: shown if is_on(old) and not is_on(new) else None


def _config_line(line: str, shown: str) -> Comparison:
    """Detect the removal of a line from the patches that Oxide generates for control planes."""

    def compare(old: str, new: str) -> str | None:
        if old == new:
            return None
        # A composed cluster's identity has no patches while `ConfigCheck` has them.
        patches = _own_patches(new)
        return shown if patches and line not in patches and line in _own_patches(old) else None

    return compare


def _own_patches(profiles: str) -> str:
    return "\n".join(
        patch.text
        for profile in unpacked_profiles(profiles)
        if not profile.is_worker
        for patch in profile.own_patches
    )


def _config_result(*parts: IsOn) -> Comparison:
    """Detect that the config of a pool loses a part of a protection, whichever patch had it."""

    def compare(old: str, new: str) -> str | None:
        if old == new:
            return None
        recorded = {profile.pool: profile for profile in unpacked_profiles(old)}
        for after, is_on in product(unpacked_profiles(new), parts):
            before = recorded.get(after.pool)
            # While the setting is on, `patch_protections` names the patch that overrides it.
            if not (before and after.patches) or is_on(documents_of(after.own_patches)):
                continue
            if is_on(documents_of(before.patches)) and not is_on(documents_of(after.patches)):
                was_set = is_on(documents_of(before.own_patches))
                return "false" if was_set else _WITH_PATCHES
        return None

    return compare


def has_encryption_setting(profiles: str) -> bool:
    """Return whether packed profiles were built with `talos.diskEncryption`."""
    return any(
        ENCRYPTS["STATE"](documents_of(profile.own_patches))
        for profile in unpacked_profiles(profiles)
    )


def _encrypts_traffic(values: Any) -> bool:
    encryption = (values or {}).get("encryption")
    return isinstance(encryption, Mapping) and bool(encryption.get("enabled"))


def _encrypts_by_default(values: Any) -> bool:
    classes = mappings_in((values or {}).get("storageClasses"))
    return any(is_encrypted(entry) and entry.get("defaultStorageClass") for entry in classes)


def _deleting_class(old: Any, new: Any) -> str | None:
    def with_policy(values: Any, policy: str) -> set[str]:
        classes = mappings_in((values or {}).get("storageClasses"))
        return {str(entry.get("name")) for entry in classes if entry.get("reclaimPolicy") == policy}

    return "Delete" if with_policy(old, "Retain") & with_policy(new, "Delete") else None


def _unencrypted_uploads(old: Any, new: Any) -> str | None:
    is_lost = old and new and old.get("age_public_key") and not new.get("age_public_key")
    return "no value" if is_lost else None


def _new_admin_cidrs(old: Any, new: Any) -> str | None:
    # Only the control planes' firewall has this port, so the warning appears once.
    own = list(filter(is_admin_rule, new or ()))
    return listed(_new_sources(old, own, str(KUBERNETES_API_PORT))) or None


def _new_public_ports(old: Any, new: Any) -> str | None:
    ports = {rule["port"] for rule in filter(is_ingress_rule, new or ())}
    return listed([port for port in sorted(ports, key=int) if _new_sources(old, new, port)]) or None


def _new_sources(old: Any, new: Any, port: str) -> list[str]:
    """Return the CIDRs that only the new rules let reach a TCP port."""

    def sources(rules: Any) -> list[Any]:
        return [
            ip_network(cidr, strict=False)
            for rule in rules or ()
            if (rule.get("protocol"), rule.get("port")) == ("tcp", port)
            for cidr in rule.get("sourceIps") or ()
        ]

    allowed = sources(old)
    return [
        str(cidr)
        for cidr in sources(new)
        if not any(
            cidr.version == network.version and cidr.subnet_of(network) for network in allowed
        )
    ]


def _limits_egress(rules: Any) -> bool:
    return any(rule.get("direction") == "out" for rule in rules or ())


def _new_metadata_access(old: Any, new: Any) -> str | None:
    def exempt(policy: Any) -> set[str]:
        if not policy or policy.get("egressDeny") != [{"toCIDR": [METADATA_ADDRESS]}]:
            return set()
        expressions = policy["endpointSelector"].get("matchExpressions") or ()
        return {value for expression in expressions for value in expression.get("values") or ()}

    return listed(sorted(exempt(new) - exempt(old))) or None


_PATCHES: Final = (ResourceType.CLUSTER_IDENTITY, ResourceType.CONFIG_CHECK), "node_profiles"
_CLEANUP: Final = (ResourceType.CLOUD_CLEANUP,)
_UPGRADE: Final = (ResourceType.KUBERNETES_VERSION,)
_HELM_VALUES: Final = (RELEASE_TYPE,), "values"
_RULES: Final = (FIREWALL,), "rules"
_RESTORE: Final = "restore the previous value"

PROTECTIONS: Final = (
    Protection(
        "talos.diskEncryption",
        _PATCHES,
        _config_result(*ENCRYPTS.values()),
        "turns off the encryption of the system disks of new and replaced nodes",
        is_on=lambda settings: settings.talos.disk_encryption is not False,
    ),
    Protection(
        "talos.workloadIsolation",
        _PATCHES,
        _config_result(isolates_workloads),
        "turns off the isolation of pods from Talos' own services",
        is_on=lambda settings: settings.talos.workload_isolation is not False,
    ),
    Protection(
        "talos.signedKubeletCertificates",
        _PATCHES,
        _config_result(signs_kubelet_certificates),
        "turns off the signing of kubelet certificates, so clients cannot verify the kubelets",
        is_on=lambda settings: settings.signs_kubelet_certificates,
    ),
    Protection(
        "cilium.encryption",
        _HELM_VALUES,
        _switch(_encrypts_traffic, "none"),
        "turns off the encryption of pod traffic between nodes",
        _RESTORE,
    ),
    Protection(
        "addons.csi.encryptedStorageClass",
        (_CLEANUP, "encrypted_volumes"),
        _switch(bool),
        "turns off the encryption of volumes, and deletes its StorageClass and passphrase",
        is_on=lambda settings: (
            settings.addons.csi and settings.addons.csi.encrypted_storage_class is not False
        ),
    ),
    Protection(
        "addons.csi.defaultStorageClass",
        _HELM_VALUES,
        _switch(_encrypts_by_default, "the new value"),
        "turns off the default encryption of new PVCs",
        f"set it to {ENCRYPTED_VOLUMES}, or, if addons.csi.values has your own storageClasses, "
        "give an encrypted one `defaultStorageClass: true`",
    ),
    Protection(
        "addons.csi.reclaimPolicy",
        _HELM_VALUES,
        _deleting_class,
        "turns off the retention of new volumes, which are then deleted together with their PVCs",
    ),
    Protection(
        "deletionProtection",
        (_CLEANUP, "is_protected"),
        _switch(bool),
        "turns off the protection against `pulumi destroy`",
        is_on=lambda settings: settings.deletion_protection,
    ),
    Protection(
        "deleteVolumes",
        (_CLEANUP, "delete_volumes"),
        _switch(lambda deletes: not deletes, "true"),
        "lets `pulumi destroy` delete the volumes of all PVCs",
        is_on=lambda settings: not settings.delete_volumes,
    ),
    Protection(
        "backup.schedule",
        _PATCHES,
        _config_line(ETCD_BACKUP_ROLE, "no value"),
        "turns off the scheduled etcd backups",
        _RESTORE,
        is_on=lambda settings: settings.backup.given("schedule"),
    ),
    Protection(
        "backup.bucket",
        (_UPGRADE, "etcd_snapshot_bucket"),
        _switch(bool, "no value"),
        "turns off the upload of etcd snapshots",
        _RESTORE,
    ),
    Protection(
        "backup.bucket.agePublicKey",
        (_UPGRADE, "etcd_snapshot_bucket"),
        _unencrypted_uploads,
        "turns off the encryption of uploaded etcd snapshots",
        _RESTORE,
    ),
    Protection(
        "backup.directory",
        (_UPGRADE, "etcd_snapshot_directory"),
        _switch(bool, '""'),
        "turns off the local etcd snapshot before each upgrade",
        _RESTORE,
    ),
    Protection(
        "rollout.waitFor",
        (_UPGRADE, "wait_for"),
        _switch(bool, "no value"),
        "turns off the wait for your workloads before each drain",
        _RESTORE,
    ),
    Protection(
        "adminCidrs",
        _RULES,
        _new_admin_cidrs,
        "gets access to the Kubernetes and Talos APIs",
        _RESTORE,
        shows_input=True,
    ),
    Protection(
        "api.loadBalancer",
        (("hcloud:index/loadBalancerNetwork:LoadBalancerNetwork",), "enablePublicInterface"),
        _switch(lambda is_public: not is_public, "public"),
        "opens the Kubernetes API to the internet",
    ),
    Protection(
        "firewall.workerPorts",
        _RULES,
        _new_public_ports,
        "will be open to the internet on the nodes that run your pods",
        "list only the ports that you need",
    ),
    Protection(
        "firewall.rules",
        _RULES,
        _switch(_limits_egress, "the new value"),
        "removes the last outbound rule of a firewall, which then allows all outbound traffic",
        _RESTORE,
    ),
    Protection(
        "firewall.metadataAccess",
        (("kubernetes:cilium.io/v2:CiliumClusterwideNetworkPolicy",), "spec"),
        _new_metadata_access,
        "selects more pods that can read their node's machine config, with its keys",
        _RESTORE,
    ),
)

TYPES: Final = frozenset({*protection.source[0] for protection in PROTECTIONS})

_FIRST_WORKER: Final = Protection(
    "workers",
    _PATCHES,
    _config_line("allowSchedulingOnControlPlanes: true", "the first worker"),
    "takes the control planes out of load balancers and closes firewall.workerPorts on them, but "
    "their pods do not move, so a site that they serve can become unreachable",
    "after the update, move these pods, for example with `kubectl -n default rollout restart "
    "deployment`, and point DNS records of control planes to the workers. To keep a port open, "
    "add it to firewall.rules with the role controlPlane",
    is_on=lambda settings: not settings.worker_count,
)


def update_warnings(
    kind: str, olds: Mapping[str, Any], news: Mapping[str, Any], secrets: Collection[str] = ()
) -> Iterator[str]:
    """Yield the warnings for a resource's change of inputs. `secrets` names the secret inputs."""
    for protection in (*PROTECTIONS, _FIRST_WORKER):
        kinds, key = protection.source
        if kind not in kinds or not is_fully_known(news.get(key)):
            continue
        with never_failing():
            if shown := protection.compare(olds.get(key), news.get(key)):
                is_hidden = protection.shows_input and key in secrets
                yield _warning(protection, SECRET_TEXT if is_hidden else shown)


def enabled(settings: Settings) -> list[str]:
    """Return the settings of the enabled protections that `reminders` covers."""
    return [entry.setting for entry in (*PROTECTIONS, _FIRST_WORKER) if entry.is_on(settings)]


def reminders(lost: Collection[str]) -> Iterator[str]:
    """Repeat the warnings for the protections that a failed update has begun to turn off."""
    for protection in (*PROTECTIONS, _FIRST_WORKER):
        if protection.setting in lost:
            yield _warning(protection, "the new value")


def _warning(protection: Protection, value: str) -> str:
    fix = "set it to true" if value is _WITH_PATCHES else protection.fix
    if fix and protection is not _FIRST_WORKER:
        fix = f"if that is not intended, {fix}"
    return Problem(protection.setting, value, protection.effect, fix).text()
