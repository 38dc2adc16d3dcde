name: from-components
description: A cluster composed of the components
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
