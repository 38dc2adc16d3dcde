"""A substitute for the `hcloud` commands that Oxide advises, on machines that lack that CLI."""

import os
import sys

from hcloud import Client


def main(arguments):
    endpoint = os.environ["HCLOUD_ENDPOINT"]
    cloud = Client(os.environ["HCLOUD_TOKEN"], api_endpoint=endpoint, poll_interval=0.1)
    match arguments:
        case ["volume", "add-label", "--overwrite", volume_id, label]:
            volume = cloud.volumes.get_by_id(int(volume_id))
            key, value = label.split("=")
            volume.update(labels={**volume.labels, key: value})
        case ["image", "list", "--selector", labels, "-o", "noheader", "-o", "columns=id"]:
            for image in cloud.images.get_all(label_selector=labels):
                print(image.id)
        case ["image", "add-label", image_id, label]:
            image = cloud.images.get_by_id(int(image_id))
            key, value = label.split("=")
            image.update(labels={**image.labels, key: value})
        case ["image", "remove-label", image_id, key]:
            image = cloud.images.get_by_id(int(image_id))
            labels = dict(image.labels)
            del labels[key]
            image.update(labels=labels)
        case ["load-balancer", "add-label", "--overwrite", balancer_id, label]:
            balancer = cloud.load_balancers.get_by_id(int(balancer_id))
            key, value = label.split("=")
            balancer.update(labels={**balancer.labels, key: value})
        case ["load-balancer", "delete", balancer_id]:
            cloud.load_balancers.get_by_id(int(balancer_id)).delete()
        case ["server", "reset", server_id]:
            cloud.servers.get_by_id(int(server_id)).reset().wait_until_finished()
        case _:
            sys.exit(f"unknown command: hcloud {' '.join(arguments)}")


if __name__ == "__main__":
    main(sys.argv[1:])
