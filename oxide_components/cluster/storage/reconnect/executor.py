"""Carries out the actions for all volumes, and looks again just before each one."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.api import AccessError, HetznerError
from oxide_components.clients.kubernetes.api import MERGE_PATCH, ApiUnavailableError
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.volumes import (
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
)
from oxide_components.cluster.storage.bindings import EXCHANGE
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_progress,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

from .decision import Action, Binding, Do, next_action

TIMEOUT: Final = 300.0
"""Seconds to wait without progress. The pods of a deleted Node move within two minutes."""

_LONGEST_PAUSE: Final = 10.0
"""Each round lists the project, which takes one request for every 50 volumes."""

_PVS: Final = PersistentVolume.collection()


class Executor:
    def __init__(self, comparison: Comparison, bindings: Mapping[str, Binding]) -> None:
        self._api = comparison.kubernetes.api
        self._comparison = comparison
        self._bindings = bindings
        self._done: set[tuple[int, Do, str]] = set()
        self._unfinished: dict[str, str] = {}

    def run(self) -> dict[str, str]:
        """Act until progress ends. Return why each volume still needs an action, by its ID."""
        with suppress(WaitTimeoutError):
            while self._await_progress():
                pass
        return self._unfinished

    def advance(self) -> None:
        """Take the steps that need no wait."""
        with suppress(ApiUnavailableError):
            while self._round():
                pass

    def _await_progress(self) -> bool:
        """Repeat rounds until one makes progress. Return False if nothing is left to do."""
        has_progressed = False

        def reason_to_wait() -> str | None:
            nonlocal has_progressed
            has_progressed = self._round()
            if has_progressed:
                return None
            reasons = [f"volume {id_} ({reason})" for id_, reason in self._unfinished.items()]
            return listed(reasons, 3) or None

        silence = (ApiUnavailableError,)
        wait_until("the volumes", None, TIMEOUT, reason_to_wait, _LONGEST_PAUSE, silence=silence)
        return has_progressed

    def _round(self) -> bool:
        """Take one step for each volume. Return whether that was progress."""
        done_before = len(self._done)
        comparison = self._comparison = self._comparison.current()
        self._unfinished = {}
        for volume in list(comparison.hetzner.volumes.values()):
            action = next_action(comparison, volume, self._bindings)
            if action and action.do != Do.WAIT:
                action = self._attempt(str(volume.id), action)
            if action:
                reason = action.target if action.do == Do.WAIT else f"{action.do} {action.target}"
                self._unfinished[str(volume.id)] = reason
        return len(self._done) > done_before

    def _attempt(self, volume_id: str, planned: Action) -> Action | None:
        """A failure delays only this volume, and the next round decides again."""
        try:
            comparison = self._comparison.looked_again(volume_id)
            volume = comparison.hetzner.volumes[volume_id]
            action = next_action(comparison, volume, self._bindings)
            if action is None or action.do == Do.WAIT:
                return action
            # The second look sees less than a listing, so it can only confirm a step.
            if (action.do, action.target) != (planned.do, planned.target):
                return Action(Do.WAIT, "its objects have just changed")
            stop_if_interrupted(f"the next step for volume {volume_id}")
            log_progress(None, f"volume {volume_id}: {action.do} {action.target}")
            self._carry_out(volume, action)
        except AccessError:
            raise
        except (HetznerError, ApiUnavailableError) as error:
            return Action(Do.WAIT, str(error))
        # A controller that sets nodeName replaces each deleted pod, which is no progress.
        target = "" if action.do == Do.DELETE_POD else action.target
        self._done.add((volume.id, action.do, target))
        return action

    def _carry_out(self, volume: BoundVolume, action: Action) -> None:
        call = self._api.call
        namespace, _, name = action.target.rpartition("/")
        match action.do:
            case Do.DETACH:
                self._detach(volume)
            case Do.DELETE_ATTACHMENT:
                call("DELETE", f"{VolumeAttachment.collection()}/{name}")
            case Do.CREATE_PV:
                call("POST", _PVS, action.body)
            case Do.UPDATE_PV | Do.RETAIN:
                call("PATCH", f"{_PVS}/{name}", action.body, MERGE_PATCH)
            case Do.DELETE_POD:
                call("DELETE", f"{Pod.collection(namespace)}/{name}")
            case _ if action.claim:
                self._exchange(action, action.claim)

    def _detach(self, seen: BoundVolume) -> None:
        """Hetzner detaches a volume from any server, so check that it has not moved since."""
        client = hetzner_api.single_try_client(self._comparison.hetzner.account)
        with hetzner_api.explained(f"volume {seen.id}"):
            volume = client.volumes.get_by_id(seen.id)
            if volume.server and seen.server and volume.server.id == seen.server.id:
                volume.detach().wait_until_finished()

    def _exchange(self, action: Action, saved: PersistentVolumeClaim) -> None:
        claims = saved.collection(saved.namespace)
        match action.do:
            case Do.DELETE_CLAIM:
                self._api.check_recreation(claims, saved.manifest())
                self._api.call("DELETE", saved.path)
            case Do.CREATE_CLAIM:
                self._api.call("POST", claims, saved.manifest())
            case Do.END_EXCHANGE:
                # Return the PVC's fields to their managers, whose next change would conflict.
                self._api.patch(saved, saved.metadata_patch())
                patch = {"metadata": {"annotations": {EXCHANGE: None}}}
                self._api.call("PATCH", f"{_PVS}/{action.target}", patch, MERGE_PATCH)
