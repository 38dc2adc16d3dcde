"""
Finds out from a program's source code whether it may read certain config keys.

Pulumi's SDK keeps no record of the keys that were read. In doubt, a key counts as read.
"""

import ast
import inspect
import re
import sys
import traceback
import warnings
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

_GETTER: Final = re.compile(r"(get|require)(_secret)?(_bool|_int|_float|_object)?")

_READS_ANY_KEY: Final = frozenset(
    {"load_config", "cluster_of_stack", "ClusterConfig"}
    | {"get_config", "get_config_env", "get_all_config", "CONFIG"}
    | {"exec", "eval", "import_module", "__import__", "exec_module", "run_path", "run_module"}
)
"""Names that give access to the whole config, or run code that no import statement names."""

_BYPASSES_SDK: Final = re.compile(r"PULUMI_CONFIG|\bPulumi\.|\bpulumi config|^pulumi$")
"""Matches the strings with which a program can read Pulumi's variables, files or command."""


def calling_files() -> list[Path]:
    """Return the program's files on the call stack. Empty if its main file is not among them."""
    files: list[Path] = []
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        package = _package_of(frame.f_globals.get("__name__", ""))
        if package == "runpy":
            return files
        if package in ("pulumi", "asyncio"):
            break
        if not _is_framework(package):
            files.append(Path(frame.f_code.co_filename).absolute())
    return []


def may_read(files: Collection[Path], keys: Collection[str]) -> bool:
    """Return whether the files, or modules that they have imported, may read one of the keys."""
    try:
        nodes = list(_syntax_nodes(files))
    except (OSError, SyntaxError, ValueError, RecursionError):
        return True
    names = {getattr(node, field, None) for node in nodes for field in ("id", "attr", "name")}
    if names & _READS_ANY_KEY or any(map(_BYPASSES_SDK.search, _strings(nodes))):
        return True
    if "Config" not in names:
        return False
    getters = {node for node in nodes if _GETTER.fullmatch(getattr(node, "attr", ""))}
    for node in nodes:
        match node:
            case ast.Call(func=getter, args=[ast.Constant(value=key), *_]) if key not in keys:
                getters.discard(getter)
    return bool(getters) or "getattr" in names


def _strings(nodes: Collection[ast.AST]) -> list[str]:
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = (node for node in nodes if isinstance(node, ast.Constant))
    return [str(constant.value) for constant in constants if constant not in docstrings]


def _syntax_nodes(files: Collection[Path]) -> Iterator[ast.AST]:
    pending = set(files)
    packages: set[str] = set()
    while pending:
        # Python has already printed the file's syntax warnings.
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(pending.pop().read_bytes())
        for node in ast.walk(tree):
            yield node
            for package in _imported_packages(node) - packages:
                packages.add(package)
                pending.update(_loaded_files(package))


def _imported_packages(node: ast.AST) -> set[str]:
    if isinstance(node, ast.Import):
        return {_package_of(alias.name) for alias in node.names}
    if isinstance(node, ast.ImportFrom) and node.module and not node.level:
        return {_package_of(node.module)}
    return set()


def _loaded_files(package: str) -> list[Path]:
    """Return the files of a package that is the user's own, or a library for Pulumi."""
    if _is_framework(package):
        return []
    modules = (module for name, module in [*sys.modules.items()] if _package_of(name) == package)
    paths = (str(getattr(module, "__file__", "")) for module in modules)
    files = [Path(path) for path in paths if path.endswith(".py")]
    is_own = any("site-packages" not in file.parts for file in files)
    return files if is_own or any(b"pulumi" in file.read_bytes().lower() for file in files) else []


def _is_framework(package: str) -> bool:
    is_provider_sdk = package.startswith("pulumi") and f"{package}._utilities" in sys.modules
    return is_provider_sdk or package in {"pulumi", "oxide_components", *sys.stdlib_module_names}


def _package_of(module: str) -> str:
    return module.partition(".")[0]
