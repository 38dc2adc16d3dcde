name: Acceptance report
description: The result of `make acceptance` at Hetzner, whether it passed or failed.
title: "Acceptance run: "
body:
  - type: markdown
    attributes:
      value: |
        `make acceptance` writes `acceptance-report.md`. If the report lists leftovers, delete them in the Hetzner Console, because they may be billed.

        > [!WARNING]
        > Issues are public. The report has no secrets, but your terminal may show `HCLOUD_TOKEN`. Delete that token after the run.
  - type: textarea
    id: report
    attributes:
      label: Report
      description: Paste the contents of `acceptance-report.md`, or attach the file.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `git rev-parse HEAD`, `pulumi version` and `talosctl version --client`, and your operating system.
      render: text
    validations:
      required: true
  - type: textarea
    id: variables
    attributes:
      label: Changed defaults
      description: The `ACCEPTANCE_*` variables that you set, if any.
      render: shell
  - type: textarea
    id: error
    attributes:
      label: Error message
      description: If a step failed, its last lines in the terminal. The report does not include Pulumi's output.
      render: text
  - type: input
    id: cost
    attributes:
      label: Billed amount
      description: The project's usage in the Hetzner Console, if it is shown already.
  - type: checkboxes
    id: secrets
    attributes:
      label: Secrets
      options:
        - label: This report contains no tokens, keys or passwords.
          required: true
