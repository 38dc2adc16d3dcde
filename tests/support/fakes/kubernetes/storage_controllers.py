"""Kubernetes' controllers for PVCs and PVs, which act on `StoredObjects` after each write."""

from itertools import count

from tests.support.fakes.kubernetes.shop import CLAIMS, PVS, SHOP


class StorageControllers:
    """`deleted_pvs` are those whose volume the CSI driver would have deleted."""

    def __init__(self, monkeypatch, store):
        self.deleted_pvs = []
        self._store = store
        self._uids = count(1)
        self._store_write = store._write
        monkeypatch.setattr(store, "_write", self._write)

    def _write(self, method, path, body):
        if method == "DELETE" and path.startswith(CLAIMS) and path in self._store.objects:
            self._store.objects[path]["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
            response = 200, {}
        elif method == "POST" and f"{path}/{body['metadata']['name']}" in self._store.objects:
            response = 409, {}
        else:
            if method == "POST":
                body["metadata"]["uid"] = f"created-{next(self._uids)}"
            response = self._store_write(method, path, body)
        self.reconcile()
        return response

    def reconcile(self):
        pods = self._store.named(f"{SHOP}/pods").values()
        used = {pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] for pod in pods}
        for name, claim in self._store.named(CLAIMS).items():
            is_held = name in used or claim["metadata"].get("finalizers")
            if "deletionTimestamp" in claim["metadata"] and not is_held:
                del self._store.objects[f"{CLAIMS}/{name}"]
        for pv in self._store.named(PVS).values():
            if "claimRef" in pv["spec"]:
                self._bind(pv)

    def _bind(self, pv):
        name = pv["metadata"]["name"]
        reference = pv["spec"]["claimRef"]
        claim = self._store.named(CLAIMS).get(reference["name"])
        if claim and "uid" not in reference and "volumeName" not in claim["spec"]:
            reference["uid"] = claim["metadata"]["uid"]
            claim["spec"]["volumeName"] = name
        if "uid" not in reference:
            pv["status"] = {"phase": "Available"}
        elif claim and claim["metadata"]["uid"] == reference["uid"]:
            pv["status"] = {"phase": "Bound"}
        elif pv["spec"]["persistentVolumeReclaimPolicy"] == "Retain":
            pv["status"] = {"phase": "Released"}
        else:
            self.deleted_pvs.append(name)
            del self._store.objects[f"{PVS}/{name}"]
