# Talos installs its own cloud controller, which also approves the kubelets' certificates.
config:
  prod:talos:
    patches:
      all:
        - machine:
            kubelet:
              extraArgs: {rotate-server-certificates: "true"}
          cluster:
            externalCloudProvider: {enabled: true}
      controlPlanes:
        - machine:
            features:
              kubernetesTalosAPIAccess:
                enabled: true
                allowedRoles: ["os:reader"]
                allowedKubernetesNamespaces: [kube-system]
          cluster:
            externalCloudProvider:
              manifests: [https://manifests.example.com/talos-ccm.yaml]
            extraManifests: [https://manifests.example.com/prometheus-crds.yaml]
            inlineManifests:
              - name: argocd
                contents: |
                  apiVersion: v1
                  kind: Namespace
                  metadata: {name: argocd}
