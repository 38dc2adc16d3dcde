name: pool-in-another-stack
description: Workers for the cluster of another stack
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
