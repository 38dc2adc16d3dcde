"""Mistakes in versions and images."""

from oxide_components.common.facts.versions import DEFAULT_CILIUM_VERSION, DEFAULT_TALOS_VERSION
from tests.support.bad_settings.builders import Bad

ROWS = [
    # versions
    *(
        # The suggestion keeps the minor version that was typed.
        Bad({"talosVersion": text}, "talosVersion", text[:10], "not a full version", fix)
        for text, fix in (
            ("v1.13.09", "write v1.13.9"),
            ("v1.13.9-rc.01", "write v1.13.9"),
            (f"v1.13.{'9' * 5000}", "write v1.13.14"),
            ("v1.13.٩", "write v1.13.14"),
            ("latest", f"write one like {DEFAULT_TALOS_VERSION}"),
        )
    ),
    Bad(
        {"kubernetesVersion": "01.35.04"},
        "kubernetesVersion",
        "01.35.04",
        "is not a full version",
        "write 1.35.4: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.13"},
        "talosVersion",
        "v1.13",
        "is not a full version",
        "write v1.13.14: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.11.5"},
        "talosVersion",
        "v1.11.5",
        "older than Talos 1.13",
        "use a release of 1.13, 1.14",
    ),
    Bad({"talosVersion": "v1.99.0"}, "talosVersion", "v1.99.0", "does not know", "1.13, 1.14"),
    Bad(
        {"kubernetesVersion": "1.35"},
        "kubernetesVersion",
        "1.35",
        "is not a full version",
        "write 1.35.12: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.13.9", "kubernetesVersion": "1.30.0", "cilium.version": "1.18.1"},
        "kubernetesVersion",
        "1.30.0",
        "Talos v1.13.9, which supports Kubernetes 1.31 to 1.36",
        "use Kubernetes 1.31 to 1.33",
    ),
    Bad(
        {"talosVersion": "v1.14.0", "kubernetesVersion": "1.31.0", "cilium.version": "1.18.1"},
        "kubernetesVersion",
        "1.31.0",
        "Talos v1.14.0, which supports Kubernetes 1.32 to 1.37",
        "use Kubernetes 1.32 to 1.33, or set talosVersion to a release of 1.13",
    ),
    Bad(
        {"kubernetesVersion": "1.36.0", "cilium.version": "1.19.6"},
        "cilium.version",
        "1.19.6",
        "1.36",
        f"to {DEFAULT_CILIUM_VERSION}",
    ),
    Bad(
        {"kubernetesVersion": "1.35.4", "cilium.version": "1.18.1"},
        "cilium.version",
        "1.18.1",
        "1.30 to 1.33",
        "to 1.19.12",
    ),
    Bad(
        {"kubernetesVersion": "1.31.0", "cilium.version": "1.19.6"},
        "cilium.version",
        "1.19.6",
        "1.32 to 1.35",
        "set cilium.version to 1.18.18",
    ),
    Bad(
        {"cilium.version": "1.15.0"},
        "cilium.version",
        "1.15.0",
        "does not know",
        "1.18, 1.19, 1.20",
    ),
    Bad(
        {"cilium.version": "latest"},
        "cilium.version",
        "latest",
        "full version",
        DEFAULT_CILIUM_VERSION,
    ),
    Bad(
        {"talos.schematicId": "abc"},
        "talos.schematicId",
        "abc",
        "not an Image Factory schematic",
        "64 hexadecimal",
    ),
    # images
    Bad({"talos.image": 0}, "talos.image", "0", "neither an id", "12345678"),
    Bad(
        {"talos.image": 1, "workerServerType": "cax21"},
        "talos.image",
        "1",
        "both x86 and arm",
        "remove it",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/iscsi-tools", "iscsi-tools"]},
        "talos.extensions[1]",
        "iscsi-tools",
        "is not <owner>/<name>",
        "siderolabs/iscsi-tools",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/zfs"], "talos.schematicId": "a" * 64},
        "talos.extensions",
        "siderolabs/zfs",
        "a different schematic than talos.schematicId",
        "remove talos.schematicId, or",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/zfs"], "talos.image": "os=talos"},
        "talos.extensions",
        "siderolabs/zfs",
        "talos.image is set",
        "remove talos.image, or",
    ),
]
