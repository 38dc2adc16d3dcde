"""Lines of `talosctl logs controller-runtime`."""

import json

KUBELET = "k8s.KubeletSpecController"
TYPO = 'strict decoding error: unknown field "maxPod"'
NO_SCHEME = "error parsing endpoint: first path segment in URL cannot contain colon"
JSON_LINE = '10.0.0.11: {"level":"error","msg":"controller failed"}'
"""A format that no supported Talos writes."""


def attempt(controller, error=None, *, time=0, back_off="1m2.5s", address="10.0.0.11"):
    """Return the lines of one start of a controller, which fails if there is an `error`."""
    fields = {"component": "controller-runtime", "controller": controller}
    lines = [f"DEBUG controller starting {json.dumps(fields)}"]
    if error:
        lines.append(f"ERROR controller failed {json.dumps({**fields, 'error': error})}")
        lines.append(f"DEBUG restarting controller in {back_off} {json.dumps(fields)}")
    return [f"{address}: {time} {line}" for line in lines]
