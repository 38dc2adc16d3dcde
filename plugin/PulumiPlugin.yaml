# Oxide as a Pulumi package, for programs in other languages. See docs/components.md.
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: .venv
