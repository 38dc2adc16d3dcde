"""Finds server types that Hetzner delivers. Only an order shows that, and a refused one is free."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count

from hcloud import APIException, Client
from hcloud.actions import ActionFailedException

from oxide_components.clients.hetzner.client import ACTION_TIMEOUT
from oxide_components.cluster.hetzner.placeholder_key import public_key
from oxide_components.cluster.hetzner.temporary_servers import (
    LIMIT_EXCEEDED,
    delete_all,
    is_delivered,
    order,
)
from oxide_components.common.process.progress import comes_true
from oxide_components.errors import OxideError

from .offer import Layout, Offer
from .settings import NAME
from .stopping import Stop

_TRIAL = f"{NAME}-trial"
_LABELS = {_TRIAL: "true"}


class Stock:
    def __init__(self, cloud: Client, offer: Offer, stop: Stop) -> None:
        self.offer = offer
        self._cloud = cloud
        self._stop = stop
        self._numbers = count(1)
        self._spent = 0.0
        self._delivered: set[tuple[str, str]] = set()
        self._refusals: dict[tuple[str, str], str] = {}
        """The reason, by server type and location."""

    def find_layout(self) -> Layout:
        """Order all five servers at once, so that a low stock or quota shows before the run."""
        for layout in self.offer.layouts():
            if self._delivers_later_types(layout.location) and self._delivers_nodes(layout):
                comes_true(lambda: not self._cloud.primary_ips.get_all(), 30)
                return layout
        raise OxideError(
            f"Hetzner refused {self.refusals()}; try again later, or change ACCEPTANCE_SETTINGS or "
            "ACCEPTANCE_OTHER_TYPE"
        )

    def first_delivered(self, names: Sequence[str], location: str) -> str | None:
        with self._trial():
            return next((name for name in names if self._order(name, location)), None)

    def refusals(self) -> str:
        locations_by_refusal: dict[tuple[str, str], list[str]] = {}
        for (name, location), reason in self._refusals.items():
            locations_by_refusal.setdefault((name, reason), []).append(location)
        return ", ".join(
            f"{name} in {'/'.join(locations)} ({reason})"
            for (name, reason), locations in locations_by_refusal.items()
        )

    def _delivers_later_types(self, location: str) -> bool:
        for name in self.offer.options.later_types:
            if (name, location) not in self._delivered:
                with self._trial():
                    if not self._order_within_budget(name, location):
                        return False
        return True

    def _delivers_nodes(self, layout: Layout) -> bool:
        options = self.offer.options
        fallbacks = options.types("fallbackServerTypes")
        candidates = [(name, *fallbacks) for name in layout.node_types]
        refused = {name for name, location in self._refusals if location == layout.location}
        if any(refused.issuperset(names) for names in candidates):
            return False
        # With these settings, the nodes may need fewer primary IPs than the trial would.
        public = options.settings.keys().isdisjoint({"network.ipv6", "network.publicNodes"})
        with self._trial():
            return all(
                any(
                    self._order_within_budget(name, layout.location, public=public)
                    for name in names
                )
                for names in candidates
            )

    def _order_within_budget(self, name: str, location: str, *, public: bool = False) -> bool:
        if (name, location) in self._refusals:
            return False
        if round(self._spent + self.offer.price(name) - self.offer.trial_budget, 6) > 0:
            raise OxideError(
                f"Hetzner refused {self.refusals()}, and more trial servers could exceed the "
                "accepted price; try again later"
            )
        return self._order(name, location, public=public)

    def _order(self, name: str, location: str, *, public: bool = False) -> bool:
        self._stop.check()
        if reason := self._refusal_of_order(name, location, public=public):
            self._refusals[name, location] = reason
            return False
        self._delivered.add((name, location))
        self._spent += self.offer.price(name)
        return True

    def _refusal_of_order(self, name: str, location: str, *, public: bool) -> str | None:
        if not self.offer.is_offered(name, location):
            return "not sold there"
        server = f"{_TRIAL}-{next(self._numbers)}"
        keys = self._cloud.ssh_keys.get_all(label_selector=_TRIAL)
        try:
            created = order(self._cloud, server, name, location, _LABELS, keys, public=public)
            return None if created and is_delivered(created, None) else "sold out"
        except ActionFailedException as error:
            return str(error)
        except APIException as error:
            if error.code != LIMIT_EXCEEDED:
                raise
            # Another type may need fewer cores, or none that are dedicated.
            if "core" in f"{error.message} {error.details}".lower():
                return f"quota: {error.message}"
            raise OxideError(
                f"the project's quota is too low: {error}; request 5 servers and 11 primary IPs "
                "in the Hetzner Console"
            ) from None

    @contextmanager
    def _trial(self) -> Iterator[None]:
        try:
            self._cloud.ssh_keys.create(_TRIAL, public_key(_TRIAL, None), _LABELS)
            yield
        finally:
            delete_trials(self._cloud)


def delete_trials(cloud: Client) -> None:
    servers = cloud.servers.get_all(label_selector=_TRIAL)
    delete_all([*servers, *cloud.ssh_keys.get_all(label_selector=_TRIAL)], ACTION_TIMEOUT)
