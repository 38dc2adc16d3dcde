"""A retired resource type."""

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties
from oxide_components.engine.resource import Resource


class _Retired(LifeCycle[Properties]):
    """Only the states of older releases have such resources. The plugin must still delete them."""


class Repairs(Resource[Properties], life_cycle=_Retired):
    """Oxide 0.4 repaired nodes in this resource. `Roster` does that now."""
