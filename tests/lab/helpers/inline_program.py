"""
Runs a cluster's life as an inline Automation API program, and prints the results as JSON.

The arguments are the directory of the workspace and the name of the stack.
"""

import gc
import json
import os
import signal
import sys

import pulumi
from pulumi import automation

import oxide_components as oxide


def program():
    cluster = oxide.Cluster("cluster", oxide.load_config())
    for name, value in cluster.outputs.items():
        pulumi.export(name, value)


def process_settings():
    return signal.getsignal(signal.SIGINT), gc.get_threshold(), dict(os.environ), os.getcwd()


def main(directory, name):
    options = automation.LocalWorkspaceOptions(work_dir=directory)
    stack = automation.select_stack(name, project_name="oxide", program=program, opts=options)
    before = process_settings()
    results = {"preview": stack.preview().change_summary}
    results["up"] = stack.up().summary.resource_changes
    results["second up"] = stack.up().summary.resource_changes
    stack.set_config("controlPlanes", automation.ConfigValue("2"))
    try:
        stack.up()
    except automation.CommandError as error:
        results["error"] = str(error)
    results["destroy"] = stack.destroy().summary.resource_changes
    results["is process unchanged"] = process_settings() == before
    print(json.dumps(results))


if __name__ == "__main__":
    main(*sys.argv[1:])
