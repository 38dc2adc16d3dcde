"""
Defines the value types of settings, such as server types, CIDRs, ports and versions.

Most types have a parser. It takes a string without surrounding whitespace and quotes, and returns
the canonical form of the value, or None if the value is invalid.
"""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Annotated, Final, Literal

from oxide_components.common.facts import versions
from oxide_components.common.facts.firewall_rules import CURRENT, Direction
from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK, ZONES
from oxide_components.common.facts.kubernetes_labels import (
    MAX_NAME_LENGTH,
    TAINT_EFFECTS,
    is_label_value,
)
from oxide_components.common.facts.naming import is_dns_label, is_dns_name
from oxide_components.common.formats.cron import cron_schedule
from oxide_components.common.formats.patch_text import patch_text
from oxide_components.common.formats.spellings import (
    CITIES,
    EVERY_PORT,
    MAX_PORT,
    chosen,
    location,
    without_spaces_around,
)
from oxide_components.common.formats.user_files import public_key

from .declaration import ANY_TEXT, ANY_TYPE, NUMBER, PATH, UNIQUE, UNSPLIT, Between, Format

_DASH: Final = r"\s*(?:[-:\u2010-\u2015\u2212]|\.\.|to)\s*"
_DURATION: Final = (
    r"(?:([0-9]{1,9}) ?h(?:ours?)?)? ?"
    r"(?:([0-9]{1,9}) ?m(?:in(?:utes?|s)?)?)? ?"
    r"(?:([0-9]{1,9}) ?s(?:ec(?:onds?|s)?)?)?"
)
_DIRECTIONS: Final = {
    **dict.fromkeys(("inbound", "ingress", "incoming"), "in"),
    **dict.fromkeys(("outbound", "egress", "outgoing"), "out"),
}
_VERSION_NUMBERS: Final = re.compile(
    r"[v=~\s]*([0-9]{1,9})[.,]([0-9]{1,9})(?:[.,]([0-9]{1,9})\b|(?:\.[\w*]*)?$)"
)
"""Matches one release or one minor version, but no range such as `<1.36` or `1.35-1.36`."""
_SELECTOR: Final = r"[A-Za-z0-9._/-]+((==?|!=)[A-Za-z0-9._-]+)?"


def _form(reason: str, fix: str) -> Callable[[Callable[[str], str | None]], Format]:
    """Return a decorator that turns a parser into a `Format` with this error reason and fix."""
    return lambda convert: Format(convert, reason, fix)


def _matching(pattern: str, text: str) -> str | None:
    return text if re.fullmatch(pattern, text) else None


@_form("is not a Hetzner server type", "use one like cx33, cax21 or ccx13")
def _server_type(text: str) -> str | None:
    return _matching("(cx|cpx|cax|ccx)[0-9]{2}", re.sub(r"[\s_-]", "", text.lower()))


@_form("is not a Hetzner load balancer type", "use lb11, lb21 or lb31")
def _load_balancer_type(text: str) -> str | None:
    return _matching("lb[1-9][0-9]", re.sub(r"[\s_-]", "", text.lower()))


@_form(
    "is neither an id nor a label selector", "write one like 12345678 or os=talos,version=v1.13.9"
)
def _image(text: str) -> str | None:
    text = without_spaces_around(",|==?|!=", text)
    if re.fullmatch(r"[-+.0-9]*|true|false", text):
        return _matching(r"0*[1-9][0-9]{0,15}", text)
    return _matching(f"{_SELECTOR}(,{_SELECTOR})*", text)


@_form("is not <owner>/<name>", "write one like siderolabs/iscsi-tools")
def _extension(text: str) -> str | None:
    return _matching("[a-z0-9][a-z0-9._-]*/[a-z0-9][a-z0-9._-]*", text.lower())


@_form("is not a DNS name", "write one like api.example.com, without scheme or port")
def _host_name(text: str) -> str | None:
    host = re.sub(r"^https?://([^/:]*)(:6443)?/?$", r"\1", text.lower()).removesuffix(".")
    return host if is_dns_name(host) else None


@_form(
    "is neither an IP address nor a DNS name",
    "write one like 203.0.113.7 or cp.example.com, without scheme or port",
)
def _host(text: str) -> str | None:
    with suppress(ValueError):
        return str(ip_address(text.strip("[]")))
    # Accept a hostname without dots, which the local resolver may know.
    short = None if text.isdigit() else _dns_label(text)
    return short or _host_name.convert(text)


def _dns_label(text: str) -> str | None:
    return text.lower() if is_dns_label(text.lower()) else None


@_form("is not a valid CIDR", "write one like 203.0.113.7/32 or 2001:db8::/64")
def _ip_range(text: str) -> str | None:
    """
    Normalize a CIDR, or return None if it is invalid.

    A CIDR with host bits set is returned unchanged, so that the firewall checks can reject it with
    a more specific message.
    """
    text = without_spaces_around("/", text)
    with suppress(ValueError):
        return str(ip_network(text))
    with suppress(ValueError):
        return text if ip_network(re.sub("%[^/]*", "", text), strict=False) else None
    return None


@_form(_ip_range.reason, f"{_ip_range.fix}, or {CURRENT} for your own public IP address")
def _admin_range(text: str) -> str | None:
    return CURRENT if text.lower() == CURRENT else _ip_range.convert(text)


@_form(
    "is not a port or a port range",
    f'use 1 to {MAX_PORT}, such as 80 or "8000-8100", or {EVERY_PORT}',
)
def _port_range(text: str) -> str | None:
    if text.lower() in (EVERY_PORT, "all", "*"):
        return EVERY_PORT
    if match := re.fullmatch(rf"([0-9]{{1,5}})(?:{_DASH}([0-9]{{1,5}}))?", text.lower()):
        first, last = int(match[1]), int(match[2] or match[1])
        if 1 <= first <= last <= MAX_PORT:
            return str(first) if first == last else f"{first}-{last}"
    return None


@_form("is not a port", f"use a number from 1 to {MAX_PORT}")
def _port_number(text: str) -> str | None:
    return _matching("[0-9]+", _port_range.convert(text.lower().removesuffix("/tcp")) or "")


def _seconds(text: str) -> str:
    """Convert a duration such as `10m` to seconds. Return other strings unchanged."""
    match = re.fullmatch(_DURATION, text.lower())
    if not match or not any(match.groups()):
        return text
    hours, minutes, rest = (int(part or 0) for part in match.groups())
    return str(hours * 3600 + minutes * 60 + rest)


def _direction(text: str) -> str:
    return _DIRECTIONS.get(text.lower(), text)


def _version(example: str, releases: Mapping[versions.Minor, str]) -> tuple[Format, str]:
    """
    Return the `Annotated` metadata for a setting that holds a version.

    Parsed versions get a `v` prefix if `example` has one. `releases` maps each minor version to its
    newest release. If a user omits the patch number, the error suggests that release.
    """
    mark = "v" if example.startswith("v") else ""

    def full(text: str) -> str | None:
        number = re.sub(r"^v\s*", "", text.lower())
        return f"{mark}{number}" if versions.parse(number) else None

    def newest(text: str) -> str | None:
        """Suggest a full version for an invalid one, within the same minor version."""
        match = _VERSION_NUMBERS.match(text.lower())
        if not match:
            return None
        numbers = [str(int(number)) for number in match.groups() if number]
        right = ".".join(numbers)
        if len(numbers) < 3:
            # YAML drops a trailing zero: 1.20 arrives as 1.2.
            known = {str(minor): release for minor, release in releases.items()}
            right = known.get(right) or known.get(f"{right}0") or ""
        return f"{mark}{right}" if right else None

    return Format(full, "is not a full version", f"write one like {example}", newest), NUMBER


def _chart_version(default: str) -> tuple[Format, str]:
    return _version(default, {versions.version_of(default).series: default})


_NAME: Final = Format(
    _dns_label,
    "is not a valid DNS label",
    "use lower-case letters, digits and inner hyphens",
    lambda text: _dns_label(re.sub(r"[\W_]+", "-", text).strip("-")),
)
_SCHEMATIC: Final = Format(
    lambda text: _matching("[0-9a-f]{64}", text.lower()),
    "is not an Image Factory schematic ID",
    "use the 64 hexadecimal digits that factory.talos.dev shows",
)
_LABEL_VALUE: Final = Format(
    lambda text: text if is_label_value(text) else None,
    f"is not a label value: at most {MAX_NAME_LENGTH} letters, digits, '-', '_' or '.', with a "
    "letter or digit at both ends",
    "change the value, or use an annotation",
)
_EFFECT: Final = Format(
    partial(chosen, choices=TAINT_EFFECTS),
    f"is not one of {', '.join(TAINT_EFFECTS)}",
    "use NoSchedule, or one of the other effects",
    choices=tuple(TAINT_EFFECTS),
)
_LOCATION: Final = Format(
    location,
    "is not a location",
    f"use one of {', '.join(sorted(ZONES))}",
    choices=tuple(sorted(ZONES)),
    synonyms=tuple(CITIES),
)

Count = Annotated[int, Between(0, MAX_SERVERS_PER_NETWORK)]
NodeNumber = Annotated[int, Between(1, MAX_SERVERS_PER_NETWORK), UNIQUE]
Generation = Annotated[int, Between(1, 999)]
"""
A counter that users increase to replace a pool's servers or to rotate the cluster's CAs. It has an
upper bound because a pool's generation becomes part of its server names.
"""
Id = Annotated[int, Between(1, 2**53)]
DURATION: Final = Format(_seconds)
Seconds = Annotated[int, Between(1, 86400), DURATION]
Location = Annotated[str, _LOCATION]
ServerType = Annotated[str, _server_type]
FallbackType = Annotated[str, _server_type, UNIQUE]
LoadBalancerType = Annotated[str, _load_balancer_type]
TalosVersion = Annotated[str, *_version(versions.DEFAULT_TALOS_VERSION, versions.TALOS_RELEASES)]
KubernetesVersion = Annotated[
    str, *_version(versions.DEFAULT_KUBERNETES_VERSION, versions.KUBERNETES_RELEASES)
]
CiliumVersion = Annotated[str, *_version(versions.DEFAULT_CILIUM_VERSION, versions.CILIUM_RELEASES)]
CloudControllerVersion = Annotated[str, *_chart_version(versions.HCLOUD_CCM_CHART_VERSION)]
CsiVersion = Annotated[str, *_chart_version(versions.HCLOUD_CSI_CHART_VERSION)]
MetricsServerVersion = Annotated[str, *_chart_version(versions.METRICS_SERVER_CHART_VERSION)]
Name = Annotated[str, _NAME]
NodeName = Annotated[str, Format(str.lower), UNIQUE]
HostName = Annotated[str, _host_name]
Host = Annotated[str, _host, UNIQUE]
Range = Annotated[str, _ip_range, UNIQUE]
AdminRange = Annotated[str, _admin_range, UNIQUE]
ImageReference = Annotated[str, _image, NUMBER]
Extension = Annotated[str, _extension, UNIQUE]
Schematic = Annotated[str, _SCHEMATIC]
Patch = Annotated[
    str, Format(patch_text, "is not a patch", "write YAML text or a mapping"), ANY_TYPE
]
Schedule = Annotated[
    str,
    Format(
        cron_schedule, "is not a cron schedule", "write five fields of numbers, such as 0 3 * * *"
    ),
]
AgeKey = Annotated[
    str,
    Format(public_key, "is not a public age key", "use the key that `age-keygen` prints: age1..."),
]
PortNumber = Annotated[int, _port_number, UNIQUE]
PortRange = Annotated[str, _port_range, NUMBER]
LabelValue = Annotated[str, _LABEL_VALUE]
AnyText = Annotated[str, ANY_TEXT]
FlagValues = tuple[Annotated[str, ANY_TEXT, NUMBER, UNSPLIT], ...]
"""The values of a command-line flag. Users write one string, number or boolean, or a list."""
Path = Annotated[str, PATH]
Effect = Annotated[str, _EFFECT]
Role = Literal["controlPlane", "worker", "all"]
RuleDirection = Annotated[Direction, Format(_direction, synonyms=tuple(_DIRECTIONS))]
