# Applies each change that is merged. Upgrades need backup.bucket for their etcd snapshot.
# Untried on GitHub. To enable it, move this file to .github/workflows/ (Oxide's docs/ci.md).
name: up
on:
  push:
    branches: [main]
permissions:
  contents: read
concurrency: cluster # one update at a time
env:
  STACK: "@STACK@"
jobs:
  up:
    runs-on: ubuntu-24.04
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
      - run: bin/oxide firewall open --stack "$STACK"
        id: open
      - run: pulumi up --stack "$STACK" --yes --suppress-outputs
      - run: bin/oxide firewall close --stack "$STACK"
        if: ${{ always() && steps.open.outcome != 'skipped' }}
