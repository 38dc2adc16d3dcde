# Untried: this workflow passes actionlint, but it has not run on GitHub yet.
# The jobs are not root, so they omit the part with real nodes.
name: Soak

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: [model, lab, acceptance, applications, updates, recovery, other]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-go@v6
        with:
          go-version-file: lab/go.mod
          cache-dependency-path: lab/**/go.sum
      - run: make soak PARTS=${{ matrix.part }}

  newest:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-go@v6
        with:
          go-version-file: lab/go.mod
          cache-dependency-path: lab/**/go.sum
      # The lab installs its pinned tools first, so that only the user's commands get the newest.
      - run: make install
      - uses: pulumi/actions@v6
        with:
          pulumi-version: latest
      - name: Install the newest talosctl
        run: |
          mkdir "$RUNNER_TEMP/newest" && cd "$RUNNER_TEMP/newest"
          url=https://github.com/siderolabs/talos/releases/latest/download
          curl -fsSL -O "$url/talosctl-linux-amd64" -O "$url/sha256sum.txt"
          sha256sum --check --ignore-missing sha256sum.txt
          install talosctl-linux-amd64 talosctl
          pwd >> "$GITHUB_PATH"
      - run: make test-newest
