"""Reports unknown config keys, and suggests the setting that was probably meant."""

import difflib
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from oxide_components.common.formats.spellings import bare
from oxide_components.errors import Problem
from oxide_components.messages.config_commands import inside, remove_command, set_command
from oxide_components.messages.redaction import show, without_credentials
from oxide_components.settings.permanent import PERMANENT_PATHS, if_created_with
from oxide_components.settings.schema.declaration import NEVER_SHOWN, SECRET, Setting, settings_of
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .report import Report

_OTHER_NAMES: Final[dict[str, dict[str, str]]] = {
    "Settings": {
        "location": "region datacenter dc site",
        "workers": "nodes count workercount workernodes nodecount replicas agents",
        "controlPlanes": (
            "masters mastercount controlplanecount controlplanenodes controllers servers"
        ),
        "workerServerType": "servertype instancetype machinetype workertype workersize",
        "controlPlaneServerType": "mastertype controlplanetype controlplanesize",
        "workerPools": "pools nodepools workernodepools nodegroups",
        "clusterName": "name cluster",
        "kubernetesVersion": "k8sversion kubeversion kubernetes k8s",
        "adminCidrs": "admincidr adminips allowedips allowedcidrs sourceips whitelist allowlist",
        "serviceCidr": "servicescidr servicesubnet servicesubnets",
        "podCidr": "podscidr podsubnet podsubnets clustercidr",
        "apiHostname": "hostname domain apidomain apiname apiserver",
        "network.cidr": "networkrange vpccidr",
        "firewall.workerPorts": "ports openports ingressports",
        "talos.image": "imageid snapshotid",
        "addons.cloudController": "ccm hcloudccm cloudcontrollermanager",
        "addons.csi": "csidriver hcloudcsi",
        "backup.bucket": "s3 objectstorage etcdsnapshotbucket",
        "rollout.canary": "upgradecanary",
    },
    "WorkerPoolConfig": {
        "count": "nodes workers replicas size nodecount",
        "serverType": "type instancetype machinetype",
        "location": "region datacenter dc",
        "configPatches": "patches",
    },
    "SnapshotBucket": {
        "bucket": "name",
        "accessKey": "accesskeyid",
        "secretKey": "secretaccesskey",
    },
}
"""
The names that other tools use for Oxide's settings, to suggest the right key for an unknown one.

Maps the name of each settings class to its keys, and each key to lowercase names that are separated
by spaces.
"""

_AMBIGUOUS_NAMES: Final = """
    nodes count nodecount replicas servers servertype instancetype machinetype name cluster hostname
    domain apiserver ports openports allowedips allowedcidrs sourceips whitelist allowlist id cidr
    encryption timeout generation loadbalancer loadbalancertype allowpublic image snapshotid pause
    schedule directory endpoint prefix secretsfile all
"""
"""Top-level keys that can mean several settings, or something that Oxide does not offer."""

_SAME_IN_ANY_GROUP: Final = ("podCidr", "serviceCidr", "kubernetesVersion", "adminCidrs")
"""Other top-level settings can mean something else in a group, as in `backup.location`."""

_SHORT_KEY: Final = 4
"""Up to this length, one character makes another word, as in `ipv4` or `dns`."""

TOKEN: Final = "hcloud:token"

_HETZNER_TOKEN: Final = re.compile("(hcloud|hetzner|hetznercloud)?(api)?token")

_SECRET: Final = re.compile("token|secret|passw|credential|privatekey|apikey|accesskey")


_NO_SUCH_KEY: Final = "is set for a key that does not exist"
_HIDDEN: Final = "a value"


@dataclass(frozen=True, kw_only=True)
class _UnknownKey:
    above: str
    key: str
    value: Any = field(repr=False)

    @property
    def name(self) -> str:
        """The key, without the list index that a top-level key can have."""
        return self.key if self.above else self.key.partition("[")[0]

    @property
    def path(self) -> str:
        return inside(self.above, self.key) if self.above else self.key


@dataclass(frozen=True, kw_only=True)
class _Suggestion:
    setting: Setting
    path: str
    """Where the value belongs."""
    sibling: str | None
    """The setting's key, if it is in the same mapping as the unknown key."""
    is_certain: bool
    is_missing_path_flag: bool
    """Whether the key is the setting's whole path."""


def report_unknown(
    report: Report,
    above: str,
    key: str,
    value: Any,
    kind: Any,
    accepts: Callable[[Setting, Any], bool],
) -> str | None:
    """
    Report the unknown `key` of a mapping. `above` is the mapping's path, or "" at the top level.
    `accepts` returns whether a value is valid for a setting, and so is safe to show.

    Return the key of the same mapping that the user probably meant, or None if there is none.
    """
    unknown = _UnknownKey(above=above, key=key, value=value)
    suggestion = _suggestion(unknown, kind)
    if suggestion is None:
        report.add(_problem_without_suggestion(report, unknown, kind))
        return None
    is_shown = accepts(suggestion.setting, value) and key not in report.secret_keys
    report.add(_problem_with_suggestion(report, unknown, suggestion, is_shown=is_shown))
    return suggestion.sibling


def _suggestion(unknown: _UnknownKey, kind: Any) -> _Suggestion | None:
    above, name = unknown.above, unknown.name
    settings = dict(_walk(settings_of(kind)))
    top_level = _top_level_key(above, name, settings.values())
    paths = _paths_by_name(settings, _OTHER_NAMES.get(kind.__name__, {}))
    meant = top_level or paths.get(bare(name)) or _most_similar(bare(name), settings)
    if meant is None:
        return None
    path = f"{above}.{meant}" if above and not top_level else meant
    is_missing_path_flag = path in (name, unknown.key) and not top_level
    is_certain = _is_certain(above, name, meant, paths, is_top_level=bool(top_level))
    if name != unknown.key and not is_missing_path_flag:
        # A command would replace the whole list with this entry.
        is_certain = False
    return _Suggestion(
        setting=SETTINGS_BY_KEY[meant] if top_level else settings[meant],
        path=unknown.key if is_missing_path_flag else path,
        sibling=None if "." in meant or top_level else meant,
        is_certain=is_certain,
        is_missing_path_flag=is_missing_path_flag,
    )


def _problem_without_suggestion(report: Report, unknown: _UnknownKey, kind: Any) -> Problem:
    if unknown.above:
        fix = f"use {', '.join(setting.key for setting in settings_of(kind))}"
        if report.is_secret(unknown.above):
            # Hide the key's name. YAML splits an unquoted secret at a comma, so the "key" may be
            # the second half of a secret.
            return Problem(unknown.above, _HIDDEN, "has a key that does not exist", fix)
    elif "token" in bare(unknown.key):
        fix = f"Hetzner's token is {TOKEN}"
        is_token = _HETZNER_TOKEN.fullmatch(bare(unknown.key))
        if is_token and report.from_stack and report.obstacle(unknown.path) is not None:
            again = set_command(TOKEN, secret=True)
            fix += f": {remove_command(unknown.key, whole=True)}, then {again}"
    else:
        fix = "docs/configuration.md lists all keys"
    return Problem(unknown.path, _HIDDEN, _NO_SUCH_KEY, fix)


def _problem_with_suggestion(
    report: Report, unknown: _UnknownKey, suggestion: _Suggestion, *, is_shown: bool
) -> Problem:
    commands = _move_commands(report, unknown, suggestion, is_shown=is_shown)
    if suggestion.is_missing_path_flag:
        reason = "was set without --path, so Pulumi stored the whole path as the name of one key"
        fix = commands
    else:
        reason = _NO_SUCH_KEY
        fix = f"did you mean {suggestion.path}? {commands}".strip()
    running_fix = if_created_with(fix) if suggestion.path in PERMANENT_PATHS else ""
    shown = show(unknown.value) if is_shown else _HIDDEN
    return Problem(unknown.path, shown, reason, fix, running_fix=running_fix)


def _move_commands(
    report: Report, unknown: _UnknownKey, suggestion: _Suggestion, *, is_shown: bool
) -> str:
    """Return the commands that move the value to the suggested setting, or "" if none are safe."""
    value = unknown.value
    top = re.split(r"[.\[]", suggestion.path)[0]
    # If the stack file stores the top-level setting as one string, suggest no command: Pulumi would
    # replace the string with a new mapping, and the other values in it would be lost.
    is_lost = top != suggestion.path and top in report.texts and report.written.get(top)
    is_single = not isinstance(value, dict | list)
    has_credentials = is_shown and without_credentials(str(value)) != str(value)
    can_move = suggestion.is_certain and is_single and not is_lost and not has_credentials
    if not (report.from_stack and can_move) or report.obstacle(unknown.path) is None:
        return ""
    stays_secret = unknown.key in report.secret_keys and SECRET in SETTINGS_BY_KEY[top].notes
    is_secret = NEVER_SHOWN in suggestion.setting.notes or stays_secret
    text = show(value) if isinstance(value, bool) else str(value)
    command = set_command(suggestion.path, text if is_shown else None, secret=is_secret)
    return f"{remove_command(unknown.path, whole=not unknown.above)}, then {command}"


def _top_level_key(group: str, name: str, members: Iterable[Setting]) -> str | None:
    """Return the top-level setting for a key such as `talos.podCidr` or `talos.version`."""
    is_group = group in SETTINGS_BY_KEY and SETTINGS_BY_KEY[group].members
    if not is_group or any(bare(member.key) == bare(name) for member in members):
        return None
    keys = {bare(key): key for key in SETTINGS_BY_KEY if key != group}
    return keys.get(bare(name)) or keys.get(bare(group + name))


def _paths_by_name(settings: dict[str, Setting], other_names: dict[str, str]) -> dict[str, str]:
    """Map the last keys, the other tools' names and the whole paths to paths. The last one wins."""
    keys = [setting.key for setting in settings.values()]
    paths = {
        bare(setting.key): path
        for path, setting in settings.items()
        if keys.count(setting.key) == 1
    }
    for path, names in other_names.items():
        paths |= dict.fromkeys(names.split(), path)
    return paths | {bare(path): path for path in settings}


def _most_similar(name: str, paths: Iterable[str]) -> str | None:
    if _SECRET.search(name):
        return None
    by_name = {bare(path): path for path in paths}
    matches = difflib.get_close_matches(name, by_name, n=1, cutoff=0.75)
    return by_name[matches[0]] if matches else None


def _is_certain(
    group: str, name: str, path: str, known_names: Collection[str], *, is_top_level: bool
) -> bool:
    """Whether an unknown key surely means the setting `path`, so that its value may be copied."""
    if is_top_level:
        return path in _SAME_IN_ANY_GROUP or bare(path) == bare(group + name)
    if bare(name) in known_names:
        return bool(group) or bare(name) not in _AMBIGUOUS_NAMES.split()
    return _is_typo(bare(name), path)


def _is_typo(name: str, path: str) -> bool:
    """Whether one character is missing, extra, wrong or moved. Two can negate a name: `no`."""
    correct = bare(path)
    start = 0
    while start < len(correct) and name.startswith(correct[: start + 1]):
        start += 1
    typed = name[start:]
    expected = correct[start:]
    is_swap = typed[:2][::-1] + typed[2:] == expected
    if is_swap or name in (f"{correct}s", correct[:-1]):
        return True
    is_one_edit = typed[1:] in (expected, expected[1:]) or typed == expected[1:]
    return is_one_edit and len(path.rpartition(".")[2]) > _SHORT_KEY


def _walk(settings: Iterable[Setting], above: str = "") -> Iterator[tuple[str, Setting]]:
    for setting in settings:
        yield above + setting.key, setting
        yield from _walk(setting.members, f"{above}{setting.key}.")
