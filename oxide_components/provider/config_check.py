"""Validate the machine configs of joining pools, and of composed clusters that have Outputs."""

from collections.abc import Iterable
from contextlib import suppress

from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.machine_config.config_validation import (
    ValidatedProps,
    config_refusals,
    need_refusals,
    packed_profiles,
    with_default_protections,
    with_validation_state,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError


@record
class ConfigCheckProps(ValidatedProps):
    """The patches and settings to validate for one component's nodes."""

    component: str = ""
    """Type and name of the component, for error messages. Empty for a whole cluster."""
    cluster_name: str = ""
    node_name: str = ""
    """Name of the component's first node."""


class ConfigCheckLifeCycle(LifeCycle[ConfigCheckProps]):
    """Validates in `check`. No diff is needed: Pulumi saves changed inputs without an update."""

    def with_defaults(
        self, olds: ConfigCheckProps | None, news: ConfigCheckProps
    ) -> ConfigCheckProps:
        return with_validation_state(olds, with_default_protections(news))

    def check(self, olds: ConfigCheckProps | None, news: ConfigCheckProps) -> Iterable[str]:
        is_whole = not news.component
        if olds is None and _may_have_server(news):
            # The servers are older than this resource, so apply the rules for existing nodes. If
            # the identity has validated them until now, new secret patches still need talosctl.
            olds = ConfigCheckProps(node_profiles=packed_profiles([]) if is_whole else "")
        refusals = config_refusals(olds, news, news.component or "oxide", warn=not is_whole)
        return [*refusals, *need_refusals(olds, news)]


def _may_have_server(props: ConfigCheckProps) -> bool:
    if not is_known(props.node_name):
        return False
    with suppress(OxideError):
        project = Project.for_preview(props.run, props.cluster_name)
        return bool(project.with_server([props.node_name]))
    return True


class ConfigCheck(Resource[ConfigCheckProps], life_cycle=ConfigCheckLifeCycle):
    """A resource that fails the run if the machine config of a component's nodes is invalid."""
