"""The checkout's package in the forms in which users install it."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from oxide_components.commands.manual import pages
from tests.support import ROOT
from tests.support.fakes.servers.serving import serving


def copied_package(folder: Path) -> Path:
    """Copy what the package is built from."""
    ignore = shutil.ignore_patterns("__pycache__")
    for name in ("oxide_components", "template"):
        shutil.copytree(ROOT / name, folder / name, ignore=ignore)
    for name in ("pyproject.toml", "setup.py", "MANIFEST.in", "requirements.txt", "LICENSE"):
        shutil.copy(ROOT / name, folder / name)
    for name in pages():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    return folder


def wheel_of_checkout(folder: Path) -> Path:
    """Build the wheel in an empty folder."""
    uv("build", "--wheel", "--out-dir", folder, copied_package(folder / "source"))
    (wheel,) = folder.glob("*.whl")
    return wheel


def git_repository(folder: Path) -> Path:
    """Turn a folder into a repository with one commit."""
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "-m", "First"]):
        git(folder, *command)
    return folder


@contextmanager
def git_server(repository: Path) -> Iterator[str]:
    """Serve a repository on loopback with Git's own HTTP backend, and yield its URL."""

    class Backend(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            path, _, query = self.path.partition("?")
            env = {
                "PATH": os.environ["PATH"],
                "GIT_PROJECT_ROOT": str(repository),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path.removeprefix("/oxide.git"),
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
                "HTTP_GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            }
            response = subprocess.check_output(["git", "http-backend"], env=env, input=self.body())
            status = response.split()[1] if response.startswith(b"Status:") else b"200"
            self.wfile.write(b"HTTP/1.0 %s \r\n%s" % (status, response))

        def do_POST(self) -> None:
            self.do_GET()

        def body(self) -> bytes:
            if self.headers.get("Transfer-Encoding") != "chunked":
                return self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = b""
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size)
                self.rfile.readline()
            self.rfile.readline()
            return body

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Backend)) as server:
        yield f"http://127.0.0.1:{server.server_port}/oxide.git"


def git(folder: Path, *arguments: object) -> str:
    """Run Git in a folder, and return its output."""
    command = ["git", "-C", folder, "-c", "user.name=x", "-c", "user.email=x@x"]
    return subprocess.check_output([*command, *map(str, arguments)], text=True).strip()


def uv(*arguments: object) -> None:
    """Run the uv of the tests' virtualenv."""
    subprocess.run([sys.executable, "-m", "uv", *map(str, arguments), "--quiet"], check=True)
