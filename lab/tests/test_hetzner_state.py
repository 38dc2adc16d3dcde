"""Persistence of the Hetzner emulator's objects."""

import asyncio
import stat
from pathlib import Path

import pytest

from lab.hetzner.errors import ApiError
from lab.hetzner.state_file import StateFile, write_private
from lab.hetzner.store import Store


def test_ids_are_not_used_again_even_after_a_restart() -> None:
    store = Store()
    first = store.add("server", {"name": "a"})
    assert first["id"] == 1001
    store.remove("server", first["id"])
    reloaded = Store()
    reloaded.load(store.dump())
    assert reloaded.add("server", {"name": "b"})["id"] == 1002


def test_a_name_conflicts_only_with_another_object_of_the_same_kind() -> None:
    store = Store()
    key = store.add("network", {"name": "a"})["id"]
    store.require_free_name("network", "a", except_id=key)
    store.require_free_name("firewall", "a")
    with pytest.raises(ApiError, match="already used"):
        store.require_free_name("network", "a")


def test_an_object_is_found_by_its_name_before_its_id() -> None:
    store = Store()
    plain = store.add("ssh_key", {"name": "me"})
    named_like_an_id = store.add("ssh_key", {"name": str(plain["id"])})
    assert store.named("ssh_key", str(plain["id"])) is named_like_an_id
    assert store.named("ssh_key", str(named_like_an_id["id"])) is named_like_an_id
    assert store.named("ssh_key", "nobody") is None


def test_objects_keep_their_project_after_a_restart() -> None:
    store = Store()
    first = store.of("")
    other = store.of("other")
    key = other.add("network", {"name": "a"})["id"]
    first.require_free_name("network", "a")
    reloaded = Store()
    views = {name: reloaded.of(name) for name in ("", "other")}
    reloaded.load(store.dump())
    assert views[""].all("network") == []
    assert views["other"].get("network", key) == reloaded.project_of("network", key).find(
        "network", key
    )


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"next": 5, "counters": {}}'])
def test_a_damaged_state_is_rejected_with_a_reason(text: str) -> None:
    with pytest.raises(ValueError, match=r"\S"):
        Store().load(text)


def test_the_state_file_is_replaced_with_mode_0600(tmp_path: Path) -> None:
    path = tmp_path / "new" / "state.json"
    write_private(path, "old")
    path.chmod(0o644)
    write_private(path, "new")
    assert path.read_text() == "new"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert [entry.name for entry in path.parent.iterdir()] == ["state.json"]


def test_many_changes_share_a_write_and_none_is_lost(tmp_path: Path) -> None:
    renders = []

    async def scenario() -> None:
        value = 0

        def render() -> str:
            renders.append(value)
            return str(value)

        file = StateFile(tmp_path / "state", render)

        async def change() -> None:
            nonlocal value
            value += 1
            seen = value
            await file.flush()
            assert int((tmp_path / "state").read_text()) >= seen

        await asyncio.gather(*(change() for _ in range(50)))

    asyncio.run(scenario())
    assert renders[-1] == 50
    assert len(renders) < 10
