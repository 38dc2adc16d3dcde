# Fails if the cluster has drifted from the settings, has a problem, or does not pass traffic.
# Untried on GitHub. To enable it, move this file to .github/workflows/ (Oxide's docs/ci.md).
name: nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: cluster # never during an update
env:
  STACK: "@STACK@"
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env:
      # Pulumi Cloud needs the first. A state in an S3 bucket needs the others.
      PULUMI_ACCESS_TOKEN: ${{ secrets.PULUMI_ACCESS_TOKEN }}
      PULUMI_BACKEND_URL: ${{ secrets.PULUMI_BACKEND_URL }}
      PULUMI_CONFIG_PASSPHRASE: ${{ secrets.PULUMI_CONFIG_PASSPHRASE }}
      AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
      AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: sh ci/install-tools
      - run: pulumi install
        env:
          GITHUB_TOKEN: ${{ github.token }} # for the Talos provider's download
      - run: bin/oxide firewall open --stack "$STACK" --hours 1
        id: open
      - run: bin/oxide plan --stack "$STACK" --refresh --detailed-exitcode
      - run: bin/oxide diagnose --stack "$STACK"
        if: ${{ !cancelled() && steps.open.outcome == 'success' }}
      - run: bin/oxide verify --stack "$STACK"
        if: ${{ !cancelled() && steps.open.outcome == 'success' }}
      - run: bin/oxide firewall close --stack "$STACK"
        if: ${{ always() && steps.open.outcome != 'skipped' }}
