"""The invariants for drains, restarts and erased disks."""

import re
from collections.abc import Collection, Sequence

NodeActions = Sequence[tuple[str, str]]

ERASES = ("reset", "rebuilt", "server deleted")

_RESTART = r"rebooted|(?<!etcd )restart|will be removed|rebuilt"
_ANNOUNCED_AS = {
    "drained": rf"drained|{_RESTART}",
    **dict.fromkeys(("reboot", "upgrade", "shut down", "powered off"), _RESTART),
    "etcd restarted": rf"etcd restart|{_RESTART}",
    "reset at Hetzner": r"reset",
    "reset": r"will be removed",
    "rebuilt": r"will be rebuilt",
}


def unannounced(actions: NodeActions, preview: Sequence[str]) -> list[tuple[str, str]]:
    """The harmful actions that the preview did not name. A new server has nothing to lose."""
    new_servers = {name for name, action in actions if action == "server created"}

    def is_announced(name: str, action: str) -> bool:
        lines = (line for line in preview if re.search(rf"{name}\b|any node", line))
        return any(re.search(_ANNOUNCED_AS[action], line) for line in lines)

    harmful = (
        node_action
        for node_action in actions
        if node_action[1] in _ANNOUNCED_AS and node_action[0] not in new_servers
    )
    return [node_action for node_action in harmful if not is_announced(*node_action)]


class Consent:
    """Tracks which disks the user has agreed to erase, without Oxide's code."""

    def __init__(self) -> None:
        self._removed: set[str] = set()
        """The nodes that a run has begun to remove."""

    def check(
        self,
        actions: NodeActions,
        wanted: Collection[str],
        confirmed: Collection[str],
        volumes: set[str],
    ) -> None:
        """Fail if a disk was erased without consent. Remove the erased ones from `volumes`."""
        for name, action in actions:
            if name not in wanted:
                self._removed.add(name)
            if action not in ERASES:
                continue
            if name not in confirmed:
                assert name in self._removed, f"erased without consent: {name} {action}"
                assert name not in volumes, f"a local volume was erased: {name} {action}"
            volumes.discard(name)

    def settled(self, nodes: Collection[str]) -> None:
        """These nodes are wanted and in service again."""
        self._removed -= set(nodes)
