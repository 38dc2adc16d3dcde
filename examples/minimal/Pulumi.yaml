name: minimal
description: The smallest cluster, for trying Oxide
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
config:
  controlPlanes: 1
  workers: 1
