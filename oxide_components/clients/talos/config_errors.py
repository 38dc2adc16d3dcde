"""Interprets the errors of `talosctl gen config`, `talosctl validate` and Talos' installer."""

import re
from dataclasses import dataclass
from typing import Final

from .talosctl import TalosError

_FOR_CONTROL_PLANES: Final = "give this patch to control planes only (talos.patches.controlPlanes)"

_FIXES: Final = {
    "only allowed on control plane machines: [KubeCoreDNSConfig]": _FOR_CONTROL_PLANES,
    "etcd config is only allowed on control plane machines": _FOR_CONTROL_PLANES,
    "Kubernetes Talos API Access can only be enabled on control plane machines": _FOR_CONTROL_PLANES,
    ".machine.network.nameservers is already set in v1alpha1 config": (
        "list the name servers in a ResolverConfig document instead (Oxide adds that document to "
        "every node without a public IP address)"
    ),
}
"""
Maps Talos error messages about common mistakes to advice on how to fix them. Each key is a part of
the message that never varies.
"""

_NOISE: Final = re.compile(r"WARNING: .*|generating PKI.*|.*\b\d+ errors? occurred:|\|.*|")
"""
Matches the lines of talosctl's output that are not error messages. These include the lines that
start with `|`, in which talosctl quotes the config.
"""

_DECODING: Final = re.compile(r"error (decoding|parsing)|failed to (generate|load)")
_POSITION: Final = re.compile(
    r"error parsing config JSON patch: | \(line \d+\)|line \d+: |(?<=\.\[)\d+(?=\]')"
)
_ABSENT: Final = re.compile(r"failed to delete path '(.*?)(\.\[\])?': lookup failed")
_STRUCTURAL: Final = re.compile(r"error decoding|lookup failed")

_INSTALLER_EXIT: Final = re.compile(r"^Exit code: [1-9]", re.MULTILINE)
_LIKE_AN_ERROR: Final = re.compile(r"error|fail|panic|^\s*\* ", re.IGNORECASE)
_LIKE_YAML: Final = re.compile(r"\s++[^*].*|[-|].*|[\w./-]+:( \S+)?|\s*")


@dataclass(frozen=True, repr=False)
class Rejection:
    """One error in a machine config."""

    text: str
    """Talos' message, which may quote secrets."""

    @property
    def stops_generation(self) -> bool:
        """Whether a patch could not be decoded or applied, so that no later one was read."""
        return _DECODING.match(self.text) is not None

    @property
    def is_structural(self) -> bool:
        """Whether a patch does not fit Talos' schema, or deletes a path that does not exist."""
        return _STRUCTURAL.search(self.text) is not None

    @property
    def absent_target(self) -> str | None:
        """A description of what a patch deletes although it does not exist."""
        if not (absent := _ABSENT.search(self.text)):
            return None
        return f"an entry of {absent[1]}" if absent[2] else absent[1]

    @property
    def common_mistake(self) -> str | None:
        """The part of the message that never varies, if Oxide knows a fix."""
        return next((text for text in _FIXES if text in self.text), None)

    @property
    def fix(self) -> str | None:
        return _FIXES[self.common_mistake] if self.common_mistake else None


def rejections_in(error: TalosError) -> list[Rejection]:
    return [Rejection(text) for text in _messages(error)]


def installer_errors(output: str) -> str | None:
    """Return why the installer of `talosctl upgrade` failed, if it did. This may quote secrets."""
    if not (end := _INSTALLER_EXIT.search(output)):
        return None
    log, decoding, _ = output[: end.start()].partition("unknown keys found")
    lines = [line for line in (log + decoding).splitlines() if not _LIKE_YAML.fullmatch(line)]
    errors = [*filter(_LIKE_AN_ERROR.search, lines[:-1]), *lines[-1:]]
    return "; ".join(line.strip() for line in errors[-3:]) or None


def _messages(error: TalosError) -> list[str]:
    """Return the errors in talosctl's output. Raise `error` if it has no output."""
    if not (output := error.output):
        raise error
    if decoding := _DECODING.search(output):
        # A decoding failure is a single error, which may list unknown keys as YAML. Remove its line
        # numbers, because they do not refer to the user's patch.
        return [_POSITION.sub("", output[decoding.start() :]).strip()]
    lines = (line.strip().removeprefix("* ") for line in output.splitlines())
    messages = [
        line.removeprefix("v1alpha1.Config: ") for line in lines if not _NOISE.fullmatch(line)
    ]
    return messages or ["talosctl gives no reason"]
