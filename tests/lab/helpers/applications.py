"""Adds a Namespace, a Helm release, a chart and a manifest to a stack's program."""

import json

from tests.support import ROOT

OPTIONS = "inside = cluster.kubernetes_options\n"

OWN_PROVIDER = """
provider = kubernetes.Provider("inside", kubeconfig=cluster.kubeconfig, cluster_identifier="prod")
inside = pulumi.ResourceOptions(provider=provider, depends_on=[cluster], deleted_with=cluster)
"""
"""The recipe of 0.9.0, without its upsert. Its identifier is not the cluster's name."""

_OBJECTS = """
values = {"text": pulumi.Config("app").get("text") or "first"}
name = pulumi.Config("app").get("name") or "shop"
aliases = [pulumi.Alias(name=old) for old in pulumi.Config("app").get_object("aliases") or ()]
renamed = inside.merge(pulumi.ResourceOptions(aliases=aliases))
shop = kubernetes.core.v1.Namespace(name, metadata={"name": "shop"}, opts=renamed).metadata.name
chart = {"chart": "./shop", "namespace": shop, "values": values}
imported = inside.merge(pulumi.ResourceOptions(import_=pulumi.Config("app").get("import")))
kubernetes.helm.v3.Release("shop-release", name="release", **chart, opts=imported)
kubernetes.helm.v4.Chart("shop-chart", name="chart", **chart, opts=inside)
metadata = {"name": "manifest", "namespace": shop, "annotations": {"pulumi.com/skipAwait": "true"}}
manifest = {"apiVersion": "v1", "kind": "Service", "metadata": metadata}
manifest["spec"] = {"type": "ExternalName", "externalName": values["text"]}
kubernetes.yaml.v2.ConfigGroup("shop-manifest", objs=[manifest], opts=inside)
"""

_CHART = {
    "Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "templates/service.yaml": """
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  annotations: {pulumi.com/skipAwait: "true"}
spec:
  type: ExternalName
  externalName: {{ .Values.text }}
""",
}
"""
It has a Service, because Pulumi replaces a ConfigMap whose data changes. Pulumi's wait for a
Service can record the previous object from its cache, and then misses a revert.
"""

RESOURCE_REFERENCE = """
account = kubernetes.core.v1.ServiceAccount("referenced", opts=inside)
pulumi.ComponentResource("test:index:App", "referring").register_outputs({"account": account})
"""
"""An output like that of a `helm.v3.Chart`, which Oxide meets when it reads the state."""

UNREACHABLE = "configured Kubernetes cluster is unreachable"


def declare_applications(stack, options=OPTIONS, more=""):
    (stack.project / "shop" / "templates").mkdir(parents=True, exist_ok=True)
    for name, text in _CHART.items():
        (stack.project / "shop" / name).write_text(text)
    cluster = (ROOT / "__main__.py").read_text()
    imports = "import pulumi\nimport pulumi_kubernetes as kubernetes\n"
    (stack.project / "__main__.py").write_text(cluster + imports + options + _OBJECTS + more)


def deployed_texts(stack, *options):
    """Return the value of `app:text` that each of the three Services has in the cluster."""
    names = "-o=jsonpath={.items[*].spec.externalName}"
    return stack.kubectl(*options, "-n", "shop", "get", "services", names).split()


def application_urns(stack):
    urns = (resource["urn"] for resource in stack.resources())
    return {urn for urn in urns if "::shop" in urn}


def application_uids(stack, *options):
    objects = ("namespace/shop", "service/release", "service/chart", "service/manifest")
    listing = stack.kubectl(*options, "-n", "shop", "get", *objects, "-o", "json")
    return [item["metadata"]["uid"] for item in json.loads(listing)["items"]]


def provider_always_adopts(lab):
    """Return whether the lab's Kubernetes provider is older than 4.29, which added the option."""
    (plugin,) = lab.home.glob("plugins/resource-kubernetes-*/pulumi-resource-kubernetes")
    return b"PULUMI_K8S_UPSERT_EXISTING_OBJECTS" not in plugin.read_bytes()
