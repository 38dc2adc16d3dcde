"""Valid machine config patches with secrets in them. Each secret contains the word in `PLANTED`."""

PLANTED = "planted"

WIREGUARD_KEYS = ("planted" + "A" * 35 + "E=", "planted" + "B" * 35 + "E=")

WITHOUT_REBOOT = f"""\
machine:
  sysctls: {{ vm.max_map_count: "262144" }}
  logging:
    destinations:
      - endpoint: tcp://logs.example.com:514/?key=planted-query
        format: json_lines
---
apiVersion: v1alpha1
kind: RegistryAuthConfig
name: registry.example.com
username: planted-user
password: planted-password
---
apiVersion: v1alpha1
kind: RegistryMirrorConfig
name: quay.io
endpoints:
  - url: https://robot:planted-url@mirror.example.com
  - url: https://open.example.com
---
apiVersion: v1alpha1
kind: ExtensionServiceConfig
name: tailscale
environment: [TS_AUTHKEY=planted-tailscale, OTHER=planted-variable]
configFiles:
  - {{ content: planted-file, mountPath: /etc/tailscale.conf }}
---
apiVersion: v1alpha1
kind: WireguardConfig
name: wg0
privateKey: {WIREGUARD_KEYS[0]}
peers:
  - publicKey: {"C" * 42}E=
    presharedKey: {WIREGUARD_KEYS[1]}
    allowedIPs: [192.168.9.0/24]
"""
"""A plain patch that a running node accepts without a reboot."""

CONTROL_PLANE_PATCH = """\
machine:
  env: { https_proxy: "http://proxy.example.com:3128", LICENCE: planted-env }
  files:
    - { path: /var/etc/licence, op: create, permissions: 0o600, content: planted-content }
  registries:
    config:
      old.example.com:
        auth: { identityToken: planted-identity }
  pods:
    - apiVersion: v1
      kind: Pod
      metadata: { name: agent }
      spec:
        containers:
          - name: agent
            image: example.com/agent
            args: [--licence, planted-argument]
            env: [{ name: LICENCE, value: planted-pod }]
cluster:
  extraManifests: ["https://example.com/manifest.yaml?ref=planted-ref"]
  extraManifestHeaders: { X-Licence: planted-header }
  inlineManifests:
    - name: licence
      contents: "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: planted-data}}"
"""
"""A plain patch with the free-form fields of the main document."""

STORED_AS_SECRET = """\
machine:
  nodeAnnotations:
    example.com/planted-name: planted-annotation
  time:
    servers: [planted.example.com]
"""
"""A patch whose secrets no rule can recognize."""
