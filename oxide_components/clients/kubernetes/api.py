"""A minimal Kubernetes API client that reuses connections and fails over between API servers."""

import json
import re
import ssl
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import partial
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote, urlencode, urlsplit

from urllib3 import PoolManager, ProxyManager, make_headers
from urllib3.exceptions import HTTPError, ProtocolError
from urllib3.exceptions import TimeoutError as RequestTimeoutError
lazy from requests.utils import get_environ_proxies, prepend_scheme_if_needed

from oxide_components.clients.tls import client_context
from oxide_components.common.process.failed_requests import failed_request
from oxide_components.common.process.private_files import private_file
from oxide_components.errors import OxideError, listed

from .kinds import Lease
from .kube_object import KubeObject
from .kubeconfig import credentials
from .nodes import CORDONED, KubeNode
from .pods import Pod
from .volumes import PersistentVolumeClaim, VolumeAttachment

QUICK_API_TIMEOUT = 5.0
"""
Timeout in seconds for a request to one API server. It is short, for requests that would otherwise
delay a preview while the cluster is down.
"""
MERGE_PATCH = "application/merge-patch+json"
_LEASE_NAMESPACE = "kube-node-lease"
_JSON = "application/json"
_PROTOBUF_SCHEMA = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
type _Body = Mapping[str, Any] | None

_KEPT_CONNECTIONS = 16
"""Enough for the threads that share a client. A new connection costs two round trips."""

_MAX_IDLE = 30.0
"""
Seconds without a request after which the client opens new connections, because a NAT gateway may
have dropped the idle ones.
"""

_timed_out: set[str] = set()
"""
API servers whose last request timed out. All clients try these last, so that a server that is down
does not delay every request.
"""


_DENIED = re.compile(r"ValidatingAdmissionPolicy '(\S+)' with binding '(\S+)' denied")


class ApiUnavailableError(OxideError):
    """No API server responded, or the request was rejected. The message has the reasons."""


class AdmissionPolicyError(ApiUnavailableError):
    """A ValidatingAdmissionPolicy has denied the request."""

    def __init__(self, message: str, policy: str, binding: str) -> None:
        super().__init__(message)
        self.policy = policy
        self.binding = binding


class KubernetesApi:
    """
    A client for the Kubernetes API that fails over between the API servers in a kubeconfig.

    `timeout` is in seconds, and applies to each request to each server. Methods raise
    ApiUnavailableError if no server responds, and also if a server rejects the request.
    """

    _clock_offset = timedelta()

    def __init__(self, kubeconfig: str, timeout: float = 10) -> None:
        access = credentials(kubeconfig)
        self.servers: Sequence[str] = access.servers
        self._timeout = timeout
        self._pools: dict[str, PoolManager] = {}
        self._asked_at = 0.0
        self._context = client_context(access.certificate_authority.decode("ascii"))
        # Python's ssl loads client certificates from files only.
        with private_file(access.client_certificate + b"\n" + access.client_key) as file:
            self._context.load_cert_chain(file)

    def request(
        self, method: str, path: str, body: _Body = None, content_type: str = _JSON
    ) -> tuple[int, bytes]:
        """
        Send a request to each API server in turn, until one responds with a status below 500.

        Return that status and the response body. If every response is a 5xx, return the last one.
        The request must be idempotent, because it is repeated after a connection error or a 5xx
        status.
        """
        reasons = []
        failed = None
        for server in sorted(self.servers, key=lambda server: server in _timed_out):
            try:
                answer = self.request_to(server, method, path, body, content_type)
                _timed_out.discard(server)
                if answer[0] < HTTPStatus.INTERNAL_SERVER_ERROR:
                    return answer
                failed = answer
            except (OSError, HTTPError) as error:
                if isinstance(error, RequestTimeoutError):
                    _timed_out.add(server)
                reasons.append(f"{server}: {failed_request(_reason(error))}")
        if failed is not None:
            return failed
        raise ApiUnavailableError("; ".join(sorted(reasons)))

    def request_to(
        self,
        server: str,
        method: str,
        path: str,
        body: _Body = None,
        content_type: str = _JSON,
        accept: str = _JSON,
    ) -> tuple[int, bytes]:
        """Send a request to one server, and return the status and body."""
        if time.monotonic() - self._asked_at > _MAX_IDLE:
            self._pools = {}
        self._asked_at = time.monotonic()
        # Keep a local reference: another thread may replace `_pools` at any time.
        pools = self._pools
        if server not in pools:
            pools[server] = pool_for(server, self._context)
        ask = partial(
            pools[server].request,
            method,
            f"{server}{path}",
            body=None if body is None else json.dumps(body),
            headers={"Accept": accept, "Accept-Encoding": "gzip", "Content-Type": content_type},
            timeout=self._timeout,
            retries=False,
        )
        try:
            answer = ask()
        except ProtocolError:
            # Retry once: the server may have closed an idle connection.
            answer = ask()
        if date := answer.headers.get("Date"):
            self._clock_offset = parsedate_to_datetime(date) - datetime.now(UTC)
        return answer.status, answer.data

    def now(self) -> datetime:
        """Return the cluster's time, according to the last response."""
        return datetime.now(UTC) + self._clock_offset

    def reports_failure(self, server: str) -> bool:
        """Return whether the server responds to `/readyz`, and does so with a server error."""
        try:
            status, _ = self.request_to(server, "GET", "/readyz")
        except OSError, HTTPError:
            return False
        return status >= HTTPStatus.INTERNAL_SERVER_ERROR

    def not_ready_reason(self, server: str) -> str | None:
        """Return a one-line reason why the server's `/readyz` fails, or None if it is ready."""
        try:
            status, body = self.request_to(server, "GET", "/readyz")
        except (OSError, HTTPError) as error:
            return failed_request(_reason(error))
        if status == HTTPStatus.OK:
            return None
        checks = [line for line in body.decode(errors="replace").splitlines() if "[-]" in line]
        failed = [check.removeprefix("[-]").split(" ")[0] for check in checks]
        return failed_request(f"HTTP {status} {listed(failed, 3, ' and ')}".strip())

    def no_schema_reason(self, server: str) -> str | None:
        """Make a server build its OpenAPI schema. Return None once it has, or else the reason."""
        try:
            self.request_to(server, "HEAD", "/openapi/v2", accept=_PROTOBUF_SCHEMA)
        except (OSError, HTTPError) as error:
            return failed_request(_reason(error))
        return None

    def call(
        self, method: str, path: str, body: _Body = None, content_type: str = _JSON
    ) -> dict[str, Any] | None:
        """Send a request and return the parsed JSON response, or None for HTTP 404."""
        status, answer = self.request(method, path, body, content_type)
        if status == HTTPStatus.NOT_FOUND:
            return None
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            message = f"{method} {path}: {refusal_text(status, answer)}"
            if denied := _DENIED.search(message):
                raise AdmissionPolicyError(message, policy=denied[1], binding=denied[2])
            raise ApiUnavailableError(message)
        try:
            decoded: dict[str, Any] = json.loads(answer)
        except ValueError:
            raise ApiUnavailableError(f"{method} {path}: the response is not JSON") from None
        return decoded

    def check_recreation(self, collection: str, body: Mapping[str, Any]) -> None:
        """Raise if an existing object could not be created again. Its deletion frees its quota."""
        status, answer = self.request("POST", f"{collection}?dryRun=All", body)
        refusal = refusal_text(status, answer)
        is_accepted = status in (HTTPStatus.CREATED, HTTPStatus.CONFLICT)
        if not (is_accepted or "exceeded quota" in refusal):
            raise ApiUnavailableError(f"{body['kind']} could not be created again: {refusal}")

    def items(self, path: str) -> list[dict[str, Any]]:
        """Return the items of a list request. `path` can include selectors."""
        return (self.call("GET", path) or {}).get("items") or []

    def all[T: KubeObject](
        self, kind: type[T], namespace: str = "", *, labels: str = "", fields: str = ""
    ) -> list[T]:
        """List the objects of a kind. `labels` and `fields` are selectors, such as `app=web`."""
        return [*map(kind, self.items(selecting(kind.collection(namespace), labels, fields)))]

    def get[T: KubeObject](self, kind: type[T], name: str, namespace: str = "") -> T | None:
        """Return one object, or None if it does not exist."""
        raw = self.call("GET", f"{kind.collection(namespace)}/{name}")
        return kind(raw) if raw else None

    def patch[T: KubeObject](self, target: T, patch: Mapping[str, Any]) -> T | None:
        """Apply a JSON merge patch. Return the new object, or None if it no longer exists."""
        raw = self.call("PATCH", target.path, patch, MERGE_PATCH)
        return None if raw is None else type(target)(raw)

    def apply(self, manifest: KubeObject, *, is_trial: bool = False) -> None:
        """Apply a manifest on the server side, taking over fields that others manage."""
        dry_run = "&dryRun=All" if is_trial else ""
        path = f"{manifest.path}?fieldManager=oxide&force=true{dry_run}"
        self.call("PATCH", path, manifest.raw, "application/apply-patch+yaml")

    def node(self, name: str) -> KubeNode | None:
        return self.get(KubeNode, name)

    def pod(self, namespace: str, name: str) -> Pod | None:
        return self.get(Pod, name, namespace)

    def list_nodes(self, selector: str = "") -> list[KubeNode]:
        """Return all Node objects, or only those that match a label selector."""
        return self.all(KubeNode, labels=selector)

    def volumes_of(self, pods: Sequence[Pod]) -> set[str]:
        """Return the names of the PersistentVolumes that are bound to the pods' PVCs."""
        names = {(pod.namespace, volume.claim_name) for pod in pods for volume in pod.volumes}
        claims = (self.get(PersistentVolumeClaim, name, space) for space, name in names if name)
        return {claim.volume_name for claim in claims if claim and claim.volume_name}

    def attached_volumes(self, node: str) -> set[str]:
        """Return the names of the PersistentVolumes that are attached to a node."""
        attachments = self.all(VolumeAttachment)
        return {entry.volume_name for entry in attachments if entry.node_name == node}

    def last_report(self, name: str) -> str | None:
        """Return the `renewTime` of the node's kubelet lease, or None if it has no lease."""
        leases = self.all(Lease, _LEASE_NAMESPACE, fields=f"metadata.name={name}")
        return next((lease.renew_time for lease in leases if lease.renew_time), None)

    def heartbeats(self) -> dict[str, datetime]:
        """Return when each node's kubelet last renewed its lease."""
        return {
            lease.name: datetime.fromisoformat(lease.renew_time)
            for lease in self.all(Lease, _LEASE_NAMESPACE)
            if lease.renew_time
        }

    def set_unschedulable(self, name: str, unschedulable: bool) -> bool:
        """Cordon or uncordon a node, and set or remove the `oxide/cordoned` annotation.

        Return False if the node does not exist.
        """
        mark = "true" if unschedulable else None
        spec = {"unschedulable": unschedulable or None}
        return self.patch_node(name, {"metadata": {"annotations": {CORDONED: mark}}, "spec": spec})

    def patch_node(self, name: str, patch: Mapping[str, Any]) -> bool:
        """Apply a JSON merge patch to a Node object. Return False if it does not exist."""
        return self.call("PATCH", f"/api/v1/nodes/{name}", patch, MERGE_PATCH) is not None

    def delete_node(self, name: str) -> None:
        """Delete a Node object. Do nothing if it does not exist."""
        self.call("DELETE", f"/api/v1/nodes/{name}")

    def evict(self, namespace: str, pod: str, *, is_trial: bool = False) -> str | None:
        """
        Evict a pod. With `is_trial`, only do a dry run.

        Return None if the eviction is accepted or the pod no longer exists. Otherwise return the
        API server's reason for rejecting it, for example that it would violate a
        PodDisruptionBudget.
        """
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod, "namespace": namespace},
            "deleteOptions": {"dryRun": ["All"]} if is_trial else None,
        }
        path = f"/api/v1/namespaces/{namespace}/pods/{pod}/eviction"
        status, body = self.request("POST", path, eviction)
        if status < HTTPStatus.MULTIPLE_CHOICES or status == HTTPStatus.NOT_FOUND:
            return None
        return refusal_text(status, body)


def selecting(collection: str, labels: str = "", fields: str = "") -> str:
    """Return the path that lists the objects which match a label and a field selector."""
    selectors = {"labelSelector": labels, "fieldSelector": fields}
    query = urlencode({name: text for name, text in selectors.items() if text}, safe="/!,")
    return f"{collection}?{query}" if query else collection


def proxy_for(server: str) -> str | None:
    # Use the `requests` library: the standard library does not support CIDRs in NO_PROXY.
    return get_environ_proxies(server).get("https")


def pool_for(server: str, context: ssl.SSLContext) -> PoolManager:
    """
    Return a connection pool for an API server. The pool honours HTTPS_PROXY and NO_PROXY.

    A proxy only tunnels the connection, so TLS is end to end.
    """
    if not (proxy := proxy_for(server)):
        return PoolManager(ssl_context=context, maxsize=_KEPT_CONNECTIONS)
    proxy = prepend_scheme_if_needed(proxy, "http")
    parts = urlsplit(proxy)
    login = unquote(f"{parts.username}:{parts.password or ''}")
    headers = make_headers(proxy_basic_auth=login) if parts.username else None
    return ProxyManager(
        proxy, proxy_headers=headers, ssl_context=context, maxsize=_KEPT_CONNECTIONS
    )


def _reason(error: BaseException) -> str:
    """Return the message of the innermost error, without urllib3's wrapper exceptions."""
    while inner := next(
        (cause for cause in (*error.args, error.__cause__) if isinstance(cause, Exception)), None
    ):
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate: {error.verify_message}"
    return str(getattr(error, "strerror", None) or error)


def refusal_text(status: int, body: bytes) -> str:
    """
    Format an error response of the Kubernetes API (a Status object) as one line.

    If the response lists detailed causes, these are used instead of its generic message.
    """
    try:
        parsed = json.loads(body)
        causes = (parsed.get("details") or {}).get("causes") or []
        texts = [cause.get("message", "") for cause in causes] or [parsed.get("message", "")]
    except ValueError, AttributeError:
        texts = []
    return "; ".join(text.strip() for text in texts if text) or failed_request(f"HTTP {status}")
