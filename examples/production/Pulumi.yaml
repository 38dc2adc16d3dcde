name: production
description: A highly available cluster with encryption and add-ons
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
