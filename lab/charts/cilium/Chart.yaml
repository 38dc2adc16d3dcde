apiVersion: v2
name: cilium
description: Stands in for the Cilium chart in the lab. It takes the official chart's values.
type: application
version: 1.20.6
appVersion: 1.20.6
kubeVersion: ">= 1.21.0-0"
