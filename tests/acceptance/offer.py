"""The price of the run."""

from collections.abc import Mapping

from hcloud import Client

from .settings import OTHER_TYPES
from .stock import needed_types


def cost_text(cloud: Client, settings: Mapping[str, str]) -> str:
    """
    Describe the test's cost at list price, in started hours. Raise KeyError if a type is not sold.
    """
    prices = {
        (kind.name, price["location"]): float(price["price_hourly"]["gross"])
        for kind in (*cloud.server_types.get_all(), *cloud.load_balancer_types.get_all())
        for price in kind.prices or ()
    }
    location = settings["location"]
    control_planes, workers = settings["controlPlaneServerType"], settings["workerServerType"]
    balancer = prices["lb11", location]
    hourly = 3 * prices[control_planes, location] + 2 * prices[workers, location] + balancer
    # One worker is lost, and two servers, which cost about as much, write the images of both Talos
    # versions.
    brief = 3 * prices[workers, location] + sum(2 * prices[one, location] for one in OTHER_TYPES)
    brief += sum(prices[one, location] for one in needed_types(settings))
    total = 2 * hourly + brief + (3 + len(OTHER_TYPES)) * balancer
    return (
        f"3 {control_planes}, 2 {workers} and a load balancer in {location} for about two hours, at "
        f"{hourly:.3f} per hour. With the servers and load balancers that run for minutes, the total "
        f"is {total:.2f}. These are Hetzner's list prices in your currency, with VAT and without "
        "public IP addresses and volumes"
    )
