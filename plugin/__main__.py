"""Pulumi runs this file to start the plugin of a package that `pulumi package add` has added."""

import os
import sys

# `oxide recover` recognizes the plugin by this command line.
command = [sys.executable, "-P", "-m", "oxide_components.plugin", *sys.argv[1:]]
os.execv(sys.executable, command)  # noqa: S606
