# Untried: this workflow passes actionlint, but it has not run on GitHub yet.
# Publishes the wheel of a tag such as v0.5.0 to PyPI. CONTRIBUTING.md lists what it needs.
name: Publish

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - name: Check the tag and the URLs
        run: |
          if ! grep -Fqx "VERSION: Final = \"${GITHUB_REF_NAME#v}\"" oxide_components/engine/oxide_version.py; then
            echo "::error::The tag is not the version in oxide_version.py"; exit 1
          fi
          if grep -n 'oxide\.invalid\|<this repository>' pyproject.toml README.md docs/*.md; then
            echo "::error::Replace these placeholders with the repository's URL"; exit 1
          fi
      - run: make check
      - name: Build
        run: SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) .venv/bin/python -m uv build --wheel --no-create-gitignore
      - name: Check the wheel
        run: |
          .venv/bin/python -m uv tool run twine check --strict dist/*
          test "$(.venv/bin/python -m uv tool run --from dist/*.whl oxide --version)" = "oxide ${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v7
        with:
          name: wheel
          path: dist/

  # A job of its own, so that only the upload can get a token from PyPI.
  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: wheel
          path: dist/
      - uses: pypa/gh-action-pypi-publish@release/v1
