"""Builds the executables of a Go module."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from lab import paths
from lab.tools.catalog import Executable, Tool
from lab.tools.errors import InstallError
from lab.tools.progress import Progress

NEEDED_GO = (1, 27)
"""Go release that the pinned modules need."""

PREFIX = "build-"
"""Name prefix of the temporary directories in `.lab`."""

_INLINED_PACKAGES = (
    "std",
    "go.yaml.in/...",
    "golang.org/x/net/...",
    "google.golang.org/protobuf/...",
    "k8s.io/apimachinery/...",
    "k8s.io/kube-openapi/...",
    "sigs.k8s.io/structured-merge-diff/...",
)
"""Inlining slows the build, so it is limited to where the programs spend 90 % of their time."""

GO_FLAGS = " ".join(
    [
        "-mod=readonly -trimpath -buildvcs=false",
        # For each package, the last matching pattern applies. -l disables inlining.
        "'-gcflags=all=-dwarf=false -l'",
        *(f"-gcflags={pattern}=-dwarf=false" for pattern in _INLINED_PACKAGES),
    ]
)

GO_ENVIRONMENT = {
    "GOFLAGS": GO_FLAGS,
    "CGO_ENABLED": "0",
    "GOWORK": "off",
}
"""The environment of every Go build. Identical flags let builds share the Go cache."""


def recipe(tool: Tool, executables: list[Executable]) -> list[str]:
    """
    Returns the go command without the output directory. Equal commands build equal executables.
    """
    values = "".join(
        f" -X '{name}={value}'" if " " in value else f" -X {name}={value}"
        for name, value in sorted(tool.variables.items())
    )
    tags = ["-tags", tool.tags] if tool.tags else []
    return [
        "build",
        "-v",
        *tags,
        "-ldflags",
        f"-s -w{values}",
        *(executable.package for executable in executables),
    ]


def build(
    tool: Tool,
    executables: list[Executable],
    log: Path,
    progress: Progress,
    architecture: str = "",
) -> None:
    """
    Builds and installs the executables. A failed build leaves the old ones in place.

    Args:
        tool: the tool to build.
        executables: the subset of its executables to build.
        log: the file for the compiler's output.
        progress: receives the number of compiled packages.
        architecture: the target GOARCH. Default: this machine's.

    Raises:
        InstallError: Go is missing or too old, or the build failed.
    """
    _require_go(tool)
    paths.LAB.mkdir(parents=True, exist_ok=True)
    log.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=paths.LAB, prefix=PREFIX) as folder:
        command, *rest = recipe(tool, executables)
        arguments = [command, "-o", f"{folder}/", *rest]
        result = _go(arguments, tool, log, progress, architecture)
        if result != 0:
            raise InstallError(
                f"{tool.name} could not be built: {_reason(log)} (see {_short(log)})"
            )
        built = {file.name: file for file in Path(folder).iterdir()}
        for executable in executables:
            executable.file.parent.mkdir(parents=True, exist_ok=True)
            built[_built_name(executable, tool, built)].replace(executable.file)


def source(module: str, directory: Path, checksum: str = "") -> Path:
    """
    Downloads a Go module and returns its directory. Version and checksum default to the directory's
    go.mod.
    """
    result = subprocess.run(
        ["go", "mod", "download", "-json", module],
        cwd=directory,
        env={**os.environ, **GO_ENVIRONMENT},
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise InstallError(
            f"cannot download {module}: {result.stderr.strip() or result.stdout.strip()}"
        )
    download = json.loads(result.stdout)
    if checksum and download["Sum"] != checksum:
        raise InstallError(f"{module} has the checksum {download['Sum']}, not {checksum}")
    return Path(download["Dir"])


def remove_leftovers() -> None:
    """
    Removes the temporary directories of killed installations. No other installation may be running.
    """
    for folder in paths.LAB.glob(f"{PREFIX}*"):
        shutil.rmtree(folder, ignore_errors=True)


def _built_name(executable: Executable, tool: Tool, built: dict[str, Path]) -> str:
    # `go build` names the file after the last package element that is not a major version, or after
    # the module.
    last = next(
        part for part in reversed(executable.package.split("/")) if not re.fullmatch(r"v\d+", part)
    )
    for name in (executable.file.name, last):
        if name in built:
            return name
    if len(built) == 1:
        return next(iter(built))
    raise InstallError(f"{tool.name}: {executable.package} did not produce {executable.file.name}")


def _go(arguments: list[str], tool: Tool, log: Path, progress: Progress, architecture: str) -> int:
    env = {**os.environ, **GO_ENVIRONMENT, **tool.environment}
    # Use all CPUs. The tests set GOMAXPROCS, and some of them trigger a build.
    env.pop("GOMAXPROCS", None)
    # Most compiler processes end below this limit, and then never collect garbage.
    env.setdefault("GOMEMLIMIT", "1GiB")
    env["GOGC"] = "off"
    if architecture:
        env["GOARCH"] = architecture
    with log.open("w") as output:
        process = subprocess.Popen(
            ["go", *arguments],
            cwd=tool.module,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
        try:
            while True:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    return process.wait(timeout=1)
                progress.news(progress.forecast.update(tool.name, _compiled(log)))
        finally:
            process.terminate()
            process.wait()


def _require_go(tool: Tool) -> None:
    needed = ".".join(map(str, NEEDED_GO))
    hint = f"install Go {needed} or newer (https://go.dev/dl)"
    if shutil.which("go") is None:
        raise InstallError(f"{tool.name} has to be built and there is no Go on PATH: {hint}")
    output = subprocess.run(
        ["go", "version"], cwd=tool.module, capture_output=True, text=True, check=False
    ).stdout
    match = re.search(r"go(\d+)\.(\d+)", output)
    if match is None or (int(match[1]), int(match[2])) < NEEDED_GO:
        raise InstallError(
            f"{tool.name} needs Go {needed}, found {output.strip() or 'none'}: {hint}"
        )


def _compiled(log: Path) -> int:
    return sum(" " not in line for line in log.read_text(errors="replace").splitlines())


def _reason(log: Path) -> str:
    # Lines without a space name compiled packages.
    lines = [line.strip() for line in log.read_text(errors="replace").splitlines() if " " in line]
    errors = [line for line in lines if not line.startswith(("go: downloading", "#"))]
    return errors[0] if errors else "no compiler output"


def _short(log: Path) -> str:
    return str(log.relative_to(paths.ROOT)) if log.is_relative_to(paths.ROOT) else str(log)
