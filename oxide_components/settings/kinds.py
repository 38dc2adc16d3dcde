"""What one value of a setting may be: each type reads what people type, and gives the one form that the rest of Oxide knows."""

import re
from collections.abc import Mapping
from functools import partial
from typing import Annotated, Final, Literal

from oxide_components.facts import kubernetes_labels, spellings, versions
from oxide_components.facts.cron import cron_schedule
from oxide_components.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK, ZONES
from oxide_components.facts.naming import is_dns_label

from .declaration import ANY_TEXT, ANY_TYPE, NUMBER, PATH, UNIQUE, Between, Form
from .patch_text import patch_text
from .user_files import public_key


def _version(example: str, releases: Mapping[versions.Minor, str]) -> tuple[Form, str]:
    """Notes of a version that has its v where the example has one; `releases` are the newest of each minor."""
    mark = "v" * example.startswith("v")
    mend = partial(spellings.newest, releases=releases, mark=mark)
    read = partial(spellings.version, mark=mark)
    return Form(read, "is not a full version", f"write one like {example}", mend), NUMBER


Count = Annotated[int, Between(0, MAX_SERVERS_PER_NETWORK)]
Generation = Annotated[int, Between(1, 999)]
"""Bounded, because it becomes part of the names of servers."""
Id = Annotated[int, Between(1, 2**53)]
Seconds = Annotated[int, Between(1, 86400), Form(spellings.seconds)]
Location = Annotated[
    str, Form(spellings.location, "is not a location", f"use one of {', '.join(sorted(ZONES))}")
]
ServerType = Annotated[
    str,
    Form(
        spellings.formed("(cx|cpx|cax|ccx)[1-9][0-9]", spellings.joined),
        "is not a Hetzner server type",
        "use one like cx33, cax21 or ccx13",
    ),
]
LoadBalancerType = Annotated[
    str,
    Form(
        spellings.formed("lb[1-9][0-9]", spellings.joined),
        "is not a Hetzner load balancer type",
        "use lb11, lb21 or lb31",
    ),
]
TalosVersion = Annotated[str, *_version(versions.DEFAULT_TALOS_VERSION, versions.TALOS_RELEASES)]
KubernetesVersion = Annotated[
    str, *_version(versions.DEFAULT_KUBERNETES_VERSION, versions.KUBERNETES_RELEASES)
]
CiliumVersion = Annotated[str, *_version(versions.DEFAULT_CILIUM_VERSION, versions.CILIUM_RELEASES)]
_CHARTS: Final = (
    versions.HCLOUD_CSI_CHART_VERSION,
    versions.HCLOUD_CCM_CHART_VERSION,
    versions.METRICS_SERVER_CHART_VERSION,
)
ChartVersion = Annotated[
    str,
    *_version(_CHARTS[0], {one.series: str(one) for one in map(versions.parse, _CHARTS) if one}),
]
Name = Annotated[
    str,
    Form(
        spellings.formed(is_dns_label),
        "is not part of a host name",
        "use lower-case letters, digits and inner hyphens",
        lambda text: spellings.formed(is_dns_label)(re.sub(r"[\W_]+", "-", text).strip("-")),
    ),
]
NodeName = Annotated[str, Form(str.lower), UNIQUE]
HostName = Annotated[
    str,
    Form(
        spellings.host_name,
        "is not a DNS name",
        "write one like api.example.com, without scheme or port",
    ),
]
Host = Annotated[
    str,
    Form(
        spellings.host,
        "is neither an IP address nor a DNS name",
        "write one like 203.0.113.7 or cp.example.com, without scheme or port",
    ),
    UNIQUE,
]
Range = Annotated[
    str,
    Form(
        spellings.ip_range, "is not an IP range", "write one like 203.0.113.7/32 or 2001:db8::/64"
    ),
    UNIQUE,
]
"""IPv4 or IPv6. Whoever uses it refuses host bits."""
ImageReference = Annotated[
    str,
    Form(
        spellings.image_reference,
        "is neither an id nor a label selector",
        "write one like 12345678 or os=talos,version=v1.13.9",
    ),
    NUMBER,
]
Extension = Annotated[
    str,
    Form(
        spellings.formed("[a-z0-9][a-z0-9._-]*/[a-z0-9][a-z0-9._-]*"),
        "is not <owner>/<name>",
        "write one like siderolabs/iscsi-tools",
    ),
    UNIQUE,
]
Schematic = Annotated[
    str,
    Form(
        spellings.formed("[0-9a-f]{64}"),
        "is not a schematic of Image Factory",
        "use the 64 hexadecimal digits that factory.talos.dev shows",
    ),
]
Patch = Annotated[str, Form(patch_text, "is not a patch", "write YAML text or a mapping"), ANY_TYPE]
Schedule = Annotated[
    str,
    Form(cron_schedule, "is no cron schedule", "write five fields of numbers, such as 0 3 * * *"),
]
AgeKey = Annotated[
    str,
    Form(public_key, "is no public key of age", "take the one that `age-keygen` shows: age1..."),
]
PortNumber = Annotated[
    int,
    Form(spellings.port_number, "is not a port", f"use a number from 1 to {spellings.MAX_PORT}"),
    UNIQUE,
]
PortRange = Annotated[
    str,
    Form(
        spellings.port_range,
        "is no port and no range of ports",
        f'use 1 to {spellings.MAX_PORT}, such as 80 or "8000-8100", or {spellings.EVERY_PORT}',
    ),
    NUMBER,
]
LabelValue = Annotated[
    str,
    Form(
        spellings.formed(kubernetes_labels.is_label_value, str),
        f"is not a label value: at most {kubernetes_labels.MAX_NAME_LENGTH} letters, digits, '-', '_' or '.', with a letter or digit at both ends",
        "change the value, or use an annotation",
    ),
]
AnyText = Annotated[str, ANY_TEXT]
Path = Annotated[str, PATH]
Effect = Annotated[
    str,
    Form(
        lambda text: spellings.chosen(text, kubernetes_labels.TAINT_EFFECTS),
        f"is not one of {', '.join(kubernetes_labels.TAINT_EFFECTS)}",
        "use NoSchedule, or another of them",
    ),
]
Role = Literal["controlPlane", "worker", "all"]
