"""Reports unknown config keys, and suggests the setting that was probably meant."""

import difflib
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final

from oxide_components.common.formats.spellings import bare
from oxide_components.config_commands import inside, remove_command, set_command
from oxide_components.errors import Problem
from oxide_components.redaction import show, without_credentials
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
    name, path = (key, inside(above, key)) if above else (key.partition("[")[0], key)
    reason = "is set for a key that does not exist"
    hidden = "a value"
    settings = dict(_walk(settings_of(kind)))
    top_level = _top_level_key(above, name, settings.values())
    paths = _paths_by_name(settings, _OTHER_NAMES.get(kind.__name__, {}))
    right = top_level or paths.get(bare(name)) or _most_similar(bare(name), settings)
    if right is None:
        known = ", ".join(setting.key for setting in settings_of(kind))
        fix = f"use {known}" if above else "docs/configuration.md lists all keys"
        if "token" in bare(key) and not above:
            fix = f"Hetzner's token is {TOKEN}"
            is_token = _HETZNER_TOKEN.fullmatch(bare(key))
            if is_token and report.from_stack and report.obstacle(path) is not None:
                again = set_command(TOKEN, secret=True)
                fix += f": {remove_command(key, whole=True)}, then {again}"
        if above and report.is_secret(above):
            # Hide the key's name. YAML splits an unquoted secret at a comma, so the "key" may be
            # the second half of a secret.
            path = above
            reason = "has a key that does not exist"
        report.add(Problem(path, hidden, reason, fix))
        return None
    where = f"{above}.{right}" if above and not top_level else right
    setting = SETTINGS_BY_KEY[right] if top_level else settings[right]
    fix = f"did you mean {where}?"
    is_certain = _is_certain(above, name, right, paths, is_top_level=bool(top_level))
    if where in (name, key) and not top_level:
        where = key
        fix = ""
        reason = "was set without --path, so Pulumi stored the whole path as the name of one key"
    elif name != key:
        # The command would replace the whole list with this entry.
        is_certain = False
    is_valid = accepts(setting, value) and key not in report.secret_keys
    is_single = not isinstance(value, dict | list)
    top = re.split(r"[.\[]", where)[0]
    # If the stack file stores the top-level setting as one string, suggest no command: Pulumi would
    # replace the string with a new mapping, and the other values in it would be lost.
    is_lost = top != where and top in report.texts and report.written.get(top)
    has_credentials = is_valid and without_credentials(str(value)) != str(value)
    can_move = is_certain and is_single and not is_lost and not has_credentials
    if report.from_stack and can_move and report.obstacle(path) is not None:
        may_be_secret = SECRET in SETTINGS_BY_KEY[top].notes
        is_secret = NEVER_SHOWN in setting.notes or (key in report.secret_keys and may_be_secret)
        text = show(value) if isinstance(value, bool) else str(value)
        command = set_command(where, text if is_valid else None, secret=is_secret)
        fix += f" {remove_command(path, whole=not above)}, then {command}"
    running_fix = if_created_with(fix.strip()) if where in PERMANENT_PATHS else ""
    shown = show(value) if is_valid else hidden
    report.add(Problem(path, shown, reason, fix.strip(), running_fix=running_fix))
    return None if "." in right or top_level else right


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
