name: data-disks
description: A cluster whose workers each have a Hetzner volume
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
