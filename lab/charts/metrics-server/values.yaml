replicas: 1
podAnnotations: {}
podDisruptionBudget:
  enabled: false
  minAvailable: 1
