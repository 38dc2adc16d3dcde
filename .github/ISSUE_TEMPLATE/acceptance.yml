name: Acceptance report
description: The result of `make acceptance` at Hetzner, whether it passed or failed.
title: "Acceptance run: "
body:
  - type: markdown
    attributes:
      value: |
        `make acceptance` writes `acceptance-report.md`. Leftovers may be billed: run the destroy command that the terminal shows last, or delete them in the Hetzner Console.

        > [!WARNING]
        > Issues are public. The report hides secrets and public IP addresses, but your terminal may show `HCLOUD_TOKEN`. Delete that token after the run.
  - type: textarea
    id: report
    attributes:
      label: Report
      description: Paste the contents of `acceptance-report.md`, or attach the file.
    validations:
      required: true
  - type: textarea
    id: variables
    attributes:
      label: Changed defaults
      description: The `ACCEPTANCE_*` variables that you set, if any.
      render: shell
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
