"""The add-ons that Oxide installs in a cluster, with their Helm values and supporting objects."""
