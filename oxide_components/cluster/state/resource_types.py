"""The names by which a state and a preview know resource types."""

from enum import StrEnum
from typing import Final

TYPE_PREFIX: Final = "oxide:index:"

CLAIM_TYPE: Final = "kubernetes:core/v1:PersistentVolumeClaim"
NAMESPACE_TYPE: Final = "kubernetes:core/v1:Namespace"
STATEFUL_SET_TYPE: Final = "kubernetes:apps/v1:StatefulSet"
RELEASE_TYPE: Final = "kubernetes:helm.sh/v3:Release"


class ResourceType(StrEnum):
    """The Pulumi type token of one of Oxide's resources."""

    ACCESS_CLOSING = "oxide:index:AccessClosing"
    API_GATE = "oxide:index:ApiGate"
    AUTHORITIES = "oxide:index:Authorities"
    AUTOSCALED_POOL = "oxide:index:AutoscaledPool"
    BOOTSTRAP = "oxide:index:Bootstrap"
    CLOUD_CLEANUP = "oxide:index:CloudCleanup"
    CLOUD_NODES = "oxide:index:CloudNodes"
    CLUSTER_IDENTITY = "oxide:index:ClusterIdentity"
    CONFIG_CHECK = "oxide:index:ConfigCheck"
    DELETION = "oxide:index:Deletion"
    DESTROY_GUARD = "oxide:index:DestroyGuard"
    EXISTING_CLASSES = "oxide:index:ExistingClasses"
    GATEWAY_API = "oxide:index:GatewayApi"
    IPSEC_KEY = "oxide:index:IpsecKey"
    KUBERNETES_VERSION = "oxide:index:KubernetesVersion"
    NODE = "oxide:index:Node"
    NODE_CONFIG = "oxide:index:NodeConfig"
    PASSPHRASE = "oxide:index:Passphrase"
    RELEASE_DRIFT = "oxide:index:ReleaseDrift"
    REPAIRS = "oxide:index:Repairs"
    REPLACED_WORKERS = "oxide:index:ReplacedWorkers"
    ROLLOUT = "oxide:index:Rollout"
    ROLLOUT_BASELINE = "oxide:index:RolloutBaseline"
    ROSTER = "oxide:index:Roster"
    ROTATION_PASS = "oxide:index:RotationPass"
    RUNNING_KUBERNETES = "oxide:index:RunningKubernetes"
    RUNNING_VERSIONS = "oxide:index:RunningVersions"
    SERVER_TYPES = "oxide:index:ServerTypes"
    SSH_KEY = "oxide:index:SshKey"
    TALOS_IMAGE = "oxide:index:TalosImage"
