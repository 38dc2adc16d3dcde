"""Access to a lab's private networks through an HTTP proxy, as on a bastion host."""

from lab import api
from lab.errors import LabError
from lab.instance import Lab


def connect(lab: Lab, network: str = "") -> str:
    """
    Lets the lab's commands reach private IP addresses, and returns the proxy's URL.

    Args:
        lab: the instance. It must be running if `network` is given.
        network: name or ID of the only network to connect to. Default: all networks, which works as
            long as no IP address is in two of them.

    Raises:
        LabError: the network does not exist.
    """
    network_id = ""
    if network:
        networks = api.call(lab, "GET", "/v1/networks?per_page=50")["networks"]
        network_ids = {
            reference: str(n["id"]) for n in networks for reference in (n["name"], str(n["id"]))
        }
        if network not in network_ids:
            raise LabError(
                f"there is no network {network}: the lab has {sorted(network_ids) or 'none'}"
            )
        network_id = network_ids[network]
    lab.vpn_file.write_text(network_id)
    return lab.vpn_url or ""


def disconnect(lab: Lab) -> None:
    """Makes private addresses unreachable again."""
    lab.vpn_file.unlink(missing_ok=True)
