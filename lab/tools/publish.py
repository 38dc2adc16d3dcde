"""Builds the archives from which lab-node can be installed without a compiler."""

import hashlib
import tarfile
import tempfile
from dataclasses import replace
from pathlib import Path

from lab import paths
from lab.tools import releases
from lab.tools.build import PREFIX, build
from lab.tools.catalog import node_source, own_programs
from lab.tools.progress import Progress

ARCHITECTURES = ("amd64", "arm64")
"""The GOARCH values that lab-node is built for."""


def publish(folder: Path) -> None:
    """
    Builds lab-node and writes an archive and a checksum file for each architecture to `folder`.

    Raises:
        InstallError: Go is missing or too old, or the build failed.
    """
    tool = own_programs()
    (node,) = (executable for executable in tool.executables if executable.file.name == "lab-node")
    folder.mkdir(parents=True, exist_ok=True)
    paths.LAB.mkdir(exist_ok=True)
    progress = Progress()
    for architecture in ARCHITECTURES:
        archive = folder / releases.lab_node_archive(node_source(), architecture)
        with (
            progress.step(f"building {archive}"),
            tempfile.TemporaryDirectory(dir=paths.LAB, prefix=PREFIX) as build_dir,
        ):
            program = Path(build_dir, node.file.name)
            log = paths.LOG / f"release-{architecture}.log"
            build(tool, [replace(node, file=program)], log, progress, architecture)
            with tarfile.open(archive, "w:gz") as packed:
                packed.add(program, program.name)
        checksum = hashlib.sha256(archive.read_bytes()).hexdigest()
        archive.with_name(f"{archive.name}.sha256").write_text(f"{checksum}  {archive.name}\n")
