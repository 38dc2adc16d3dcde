"""
The rules for machine config patches: what is wrong with one, and how Oxide rewrites it.

`machine_config_patches` checks each patch alone, and `combined_patches` all patches of a node.
"""
