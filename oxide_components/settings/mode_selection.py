"""
Lets a switch, a Helm value such as `hubble.ui.enabled`, select the setting that belongs to it.

The rest of Oxide reads only the setting, and so also sets up the feature's prerequisites.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from oxide_components.common.formats.paths import as_text, value_at
from oxide_components.errors import Problem
from oxide_components.messages.redaction import show

from .cilium_values import merge
from .helm_switches import MODES, POD_ROUTES, Switches, switch_paths
from .permanent import PERMANENT_PATHS
from .schema.charts import Chart, CiliumSettings
from .schema.declaration import name_of, outputs_in
from .schema.invalid_values import INVALID, Pending, Resolved, known
from .schema.settings import Settings


class ModeSelection:
    """Selects Cilium's modes from Helm values, and collects the disagreements."""

    def __init__(self, set_paths: Collection[str], had_outputs: Mapping[str, Resolved]) -> None:
        self._set_paths = set_paths
        self._had_outputs = had_outputs
        self.problems: list[Problem] = []
        self.origins: dict[str, tuple[str, object]] = {}
        """The path and value of the switch that has selected a setting, by the setting's path."""

    def applied_to(self, settings: Settings) -> Settings:
        cilium = settings.given("cilium")
        if cilium is INVALID:
            return settings
        if self._asks_for_pod_routes(settings):
            cilium = cilium.with_values(routing_mode="native")
            path = f"addons.cloudController.values.env.{POD_ROUTES}.value"
            self.origins["cilium.routingMode"] = path, True
        for key in MODES:
            cilium = self._with_mode(cilium, key)
        return settings.with_values(cilium=cilium)

    def _asks_for_pod_routes(self, settings: Settings) -> bool:
        controller = known(lambda: settings.addons.cloud_controller, None)
        if controller is None or "cilium.routingMode" in self._set_paths:
            return False
        values = self._early_values("addons.cloudController.values", controller)
        return as_text(value_at(values, f"env.{POD_ROUTES}.value")) == "true"

    def _early_values(self, path: str, chart: Chart) -> Any:
        """Return a chart's values with their Outputs unresolved, also in the second pass."""
        return self._had_outputs[path].given if path in self._had_outputs else _values(chart)

    def _with_mode(self, cilium: CiliumSettings, key: str) -> CiliumSettings:
        current = cilium.given(name_of(key))
        if current is INVALID:
            return cilium
        switches = switches_in(_values(cilium), key)
        if current is None:
            # Only the encryption can be unset. Its default needs switches that agree with it.
            current = "none"
            if _differences(switches, MODES[key]["wireguard"]):
                cilium = cilium.with_values(encryption=current)
        mode = _closest_mode(key, switches, current)
        if mode is None:
            self.problems += _impossible_switches(key, switches)
            return cilium
        if mode == current:
            return cilium
        path = _differences(switches, MODES[key][current])[-1]
        origin = f"cilium.values.{path}", switches[path]
        setting = f"cilium.{key}"
        self.origins[setting] = origin
        early_switches = switches_in(self._early_values("cilium.values", cilium), key)
        if setting in self._set_paths:
            reason = f"contradicts {setting}, which is {as_text(current)}"
            self.problems.append(_disagreement(*origin, reason, setting, mode))
        elif mode != _closest_mode(key, early_switches, current):
            reason = "depends on an Output, but Oxide needs this choice to declare its resources"
            self.problems.append(_disagreement(*origin, reason, setting, mode))
        # Also after a disagreement, so that the same error lists the mode's prerequisites.
        cilium = cilium.with_values(**{name_of(key): mode})
        return _with_switches(cilium, MODES[key][mode])


def switches_in(values: Any, key: str) -> Switches:
    """Return the switches of one setting that `values` have, except for nulls and Outputs."""
    switches = {path: value_at(values, path) for path in switch_paths(key)}
    if switches.get("routingMode") == "":
        # This is how the chart's own values.yaml writes the default.
        switches["routingMode"] = "tunnel"
    return {
        path: value
        for path, value in switches.items()
        if value is not None and not outputs_in(value)
    }


def _values(chart: Chart) -> Any:
    values = chart.given("values")
    return values.given if isinstance(values, Pending) else values


def _differences(switches: Switches, of_mode: Switches) -> list[str]:
    shared = (path for path in switches if path in of_mode)
    return [path for path in shared if as_text(switches[path]) != as_text(of_mode[path])]


def _closest_mode(key: str, switches: Switches, current: object) -> object | None:
    """Return the mode that agrees with the switches and differs least from the `current` one."""
    modes = MODES[key]
    agreeing = (mode for mode in modes if not _differences(switches, modes[mode]))
    return min(
        agreeing, key=lambda mode: len(modes[mode].items() ^ modes[current].items()), default=None
    )


def _with_switches(cilium: CiliumSettings, switches: Switches) -> CiliumSettings:
    """Give the user's switches the types of the chart. Pulumi stores a secret as a string."""
    values = cilium.given("values")
    for path, value in switches.items():
        if isinstance(value_at(values, path), str):
            nested: Any = value
            for part in reversed(path.split(".")):
                nested = {part: nested}
            values = merge(values, nested)
    return cilium.with_values(values=values)


def _disagreement(path: str, value: object, reason: str, setting: str, mode: object) -> Problem:
    fix = f"remove it, or set {setting} to {as_text(mode)}"
    running_fix = ""
    if setting in PERMANENT_PATHS:
        running_fix = (
            f"a running cluster cannot change this mode, so set both this value and {setting} "
            "to the mode that the cluster was created with"
        )
    return Problem(
        path, show(value), reason, fix, correction=(setting, as_text(mode)), running_fix=running_fix
    )


def _impossible_switches(key: str, switches: Switches) -> Iterator[Problem]:
    """Yield errors for unknown values, and for features whose prerequisite is switched off."""
    disabled: list[str] = []
    for path, value in switches.items():
        choices = sorted({as_text(mode[path]) for mode in MODES[key].values() if path in mode})
        setting = f"cilium.values.{path}"
        if as_text(value) not in choices:
            fix = f"use {' or '.join(choices)}"
            yield Problem(setting, show(value), "is not a supported value", fix)
        elif as_text(value) == "false":
            disabled.append(path)
        elif disabled:
            fix = f"remove it, or set {' and '.join(disabled)} to true"
            yield Problem(setting, show(value), "needs a feature that these values disable", fix)
