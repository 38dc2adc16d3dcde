# Comments on each pull request with its effect on the nodes, and fails if Oxide rejects it.
# Untried on GitHub. To enable it, move this file to .github/workflows/ (Oxide's docs/ci.md).
name: plan
# Never use pull_request_target: it would run a fork's code with the keys of the cluster.
on: pull_request
permissions:
  contents: read
  pull-requests: write
concurrency:
  group: plan-${{ github.event.number }}
  cancel-in-progress: true
env:
  STACK: "@STACK@"
jobs:
  plan:
    # Pull requests from forks and from Dependabot get no secrets.
    if: github.event.pull_request.head.repo.full_name == github.repository && github.actor != 'dependabot[bot]'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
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
      - run: bin/oxide plan --stack "$STACK" --markdown | tee "$RUNNER_TEMP/plan.md"
        shell: bash # with pipefail
      - name: Comment
        if: ${{ !cancelled() }}
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.number }}
        # The plan stays in a file, so that no shell or expression interprets it.
        run: |
          cd "$RUNNER_TEMP"
          [ -s plan.md ] || echo "The plan failed. See the log of the job." > plan.md
          if [ "$(wc -c < plan.md)" -gt 65000 ]; then
            echo "The plan is too long for a comment. See the log of the job." > plan.md
          fi
          gh pr comment "$NUMBER" --repo "$GITHUB_REPOSITORY" --edit-last --create-if-none --body-file plan.md
