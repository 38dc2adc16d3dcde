name: parts
runtime:
  name: python
  options:
    virtualenv: .venv
plugins:
  providers:
    - name: oxide
      path: .venv/bin
