# People log in with OIDC. Requests are audited, and pods must meet the restricted standard.
config:
  prod:apiHostname: k8s.example.com
  prod:talos:
    patches:
      controlPlanes:
        - cluster:
            apiServer:
              extraArgs:
                oidc-issuer-url: https://login.example.com/realms/staff
                oidc-client-id: kubernetes
                oidc-groups-claim: groups
                oidc-groups-prefix: "oidc:"
                enable-aggregator-routing: "true"
              auditPolicy:
                apiVersion: audit.k8s.io/v1
                kind: Policy
                rules: [{level: Metadata}]
              admissionControl:
                - name: PodSecurity
                  configuration:
                    defaults: {enforce: restricted}
                    exemptions:
                      namespaces: [monitoring]
