"""
A loopback fake of HashiCorp Vault's transit engine, for Pulumi's `hashivault://` provider.

https://developer.hashicorp.com/vault/api-docs/secret/transit
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.fakes.servers.serving import serving

KEY = "hashivault://oxide"
"""The secrets provider of a stack whose commands have the variables of `vault`."""

_PREFIX = "vault:v1:"


@contextmanager
def vault() -> Iterator[dict[str, str]]:
    """Run the server while the block runs, and yield the environment variables for Pulumi."""
    with serving(ThreadingHTTPServer(("127.0.0.1", 0), _Transit)) as server:
        yield {
            "VAULT_SERVER_URL": f"http://127.0.0.1:{server.server_port}",
            "VAULT_SERVER_TOKEN": "planted-vault-token",
        }


class _Transit(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if "/encrypt/" in self.path:
            data = {"ciphertext": _PREFIX + request["plaintext"]}
        else:
            data = {"plaintext": request["ciphertext"].removeprefix(_PREFIX)}
        body = json.dumps({"data": data}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Disable logging."""
