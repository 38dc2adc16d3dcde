apiVersion: v2
name: metrics-server
description: Stands in for the metrics-server chart in the lab, without the API that nobody would serve there.
type: application
version: 3.14.0
