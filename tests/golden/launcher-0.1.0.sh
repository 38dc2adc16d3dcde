#!/bin/sh
# Oxide's plugin. Pulumi looks for its folder before it makes the virtual environment.
exec "$(dirname "$0")/../.venv/bin/pulumi-resource-oxide" "$@"
