"""Resource types that only the states of older releases have. The plugin must still delete them."""

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties
from oxide_components.engine.resource import Resource


class _Retired(LifeCycle[Properties]):
    pass


class Repairs(Resource[Properties], life_cycle=_Retired):
    """Oxide 0.4 repaired nodes in this resource. `Roster` does that now."""
