"""Measures the requests that a step fails. Nothing here fails the run."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from oxide_components.commands.verify.checks import IMAGE
from oxide_components.common.process.progress import comes_true
from tests.support.site_requests import requesting, responds

from .cluster import Cluster
from .workspace import CommandError

_START_SECONDS = 300

# The application has what docs/upgrades.md asks for, and the more demanding traffic policy.
_MANIFEST = f"""
apiVersion: apps/v1
kind: Deployment
metadata:
  name: site
spec:
  replicas: 2
  selector:
    matchLabels: &labels
      app: site
  template:
    metadata:
      labels: *labels
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: site
          image: {IMAGE}
          command: [sh, -c, echo ok >/tmp/index.html && exec httpd -f -p 8080 -h /tmp]
          readinessProbe:
            httpGet:
              port: 8080
          lifecycle:
            preStop:
              sleep:
                seconds: 5
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: site
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: site
---
apiVersion: v1
kind: Service
metadata:
  name: site
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app: site
  ports:
    - port: 8080
"""


@contextmanager
def measured(cluster: Cluster, step: str) -> Iterator[None]:
    """The load balancer exists only in the block, because `oxide verify` needs its quota."""
    with ExitStack() as client:
        try:
            address = _deploy(cluster)
        except CommandError as error:
            cluster.recorder.note(f"No requests were measured in the {step}: {_last_line(error)}")
            _delete(cluster)
        else:
            cluster.recorder.report.requests[step] = client.enter_context(requesting(address))
        yield
    _delete(cluster)


def _deploy(cluster: Cluster) -> str:
    def is_up() -> bool:
        address = _address(cluster)
        return bool(address) and responds(address)

    cluster.run("kubectl", "apply", "-f", "-", stdin=_MANIFEST)
    cluster.run("kubectl", "rollout", "status", "deployment/site", "--timeout=5m")
    if not comes_true(is_up, _START_SECONDS, interval=5):
        raise CommandError("the load balancer does not respond on port 8080")
    return _address(cluster)


def _address(cluster: Cluster) -> str:
    service = json.loads(cluster.run("kubectl", "get", "service", "site", "-o=json"))
    addresses = [
        entry.get("ip", "") for entry in service["status"]["loadBalancer"].get("ingress", ())
    ]
    return next((f"{address}:8080" for address in addresses if "." in address), "")


def _delete(cluster: Cluster) -> None:
    options = ("--ignore-not-found", "--timeout=5m")
    try:
        cluster.run("kubectl", "delete", *options, "-f", "-", stdin=_MANIFEST)
    except CommandError as error:
        cluster.recorder.note(f"The test site was not deleted: {_last_line(error)}")


def _last_line(error: CommandError) -> str:
    return str(error).strip().splitlines()[-1]
