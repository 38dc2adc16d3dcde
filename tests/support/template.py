"""What the project file of `oxide new` sets for all stacks."""

import yaml

from tests.support import ROOT

TEMPLATE_POD_CIDR = yaml.safe_load((ROOT / "template/Pulumi.yaml").read_text())["config"]["podCidr"]
