name: two-clusters
description: Two clusters in two Hetzner projects
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
