"""Mistakes in add-ons."""

from tests.support.bad_settings.builders import Bad

ROWS = [
    Bad(
        {"addons": "csi"},
        "addons",
        "csi",
        "is not a mapping",
        "use a mapping with the keys cloudController, csi,",
    ),
    Bad(
        {"addons": {"cloudControler": True}},
        "addons.cloudControler",
        "true",
        "exist",
        "Controller?",
    ),
    Bad(
        {"addons": {"csi": ["x"]}},
        "addons.csi",
        "x",
        "is not a mapping",
        "use a mapping with the keys version, values,",
    ),
    Bad({"addons": {"csi": {"versoin": "2.24.1"}}}, "csi.versoin", "2.24.1", "exist", "version?"),
    Bad({"addons": {"csi": {"version": "v2"}}}, "addons.csi.version", "v2", "full version", "2."),
    Bad(
        {"addons": {"csi": {"version": 2}}},
        "addons.csi.version",
        "2",
        "is not a full version",
        "write one like 2.25.0",
    ),
    Bad(
        {"addons": {"csi": {"chart": " "}}}, "addons.csi.chart", '" "', "is empty", "remove the key"
    ),
    Bad({"cilium.chart": " "}, "cilium.chart", '" "', "is empty", "to use cilium"),
    Bad(
        {"addons": {"csi": {"values": "x"}}},
        "addons.csi.values",
        "x",
        "is not a mapping",
        "write NAME: VALUE pairs",
    ),
    Bad(
        {"addons": {"metricsServer": {"chart": "https://x/y.tgz"}}},
        "addons.metricsServer.chart",
        "https://x/y.tgz",
        "reference",
        "addons.metricsServer.repository",
    ),
    Bad(
        {"addons": {"cloudController": {"repository": "charts.hetzner.cloud"}}},
        "addons.cloudController.repository",
        "charts.hetzner.cloud",
        "is not the URL",
        "https://charts.hetzner.cloud",
    ),
    Bad(
        {"addons": {"metricsServer": {"encryptedStorageClass": True}}},
        "addons.metricsServer.encryptedStorageClass",
        "a",
        "value is set for a key that does not",
        "use version, values, chart, repository",
    ),
    Bad(
        {
            "addons": {
                "csi": {
                    "defaultStorageClass": "hcloud-volumes-encrypted",
                    "encryptedStorageClass": False,
                }
            }
        },
        "addons.csi.defaultStorageClass",
        "hcloud-volumes-encrypted",
        "not a storage class",
        "set addons.csi.encryptedStorageClass to true",
    ),
]
