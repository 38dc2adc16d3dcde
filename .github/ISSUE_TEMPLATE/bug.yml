name: Bug report
description: Oxide fails, or does something that its manual does not say.
body:
  - type: markdown
    attributes:
      value: |
        First search `docs/troubleshooting.md` for your error message. For a vulnerability, follow `SECURITY.md` instead of this form.

        > [!WARNING]
        > Issues are public. Never paste a Hetzner token, a kubeconfig, a talosconfig, a machine config, the Pulumi state, the output `join`, or the output of `oxide secrets` or of a command with `--show-secrets`.
  - type: textarea
    id: problem
    attributes:
      label: What happened
      description: The change that you made, the command that you ran, and what you expected.
    validations:
      required: true
  - type: textarea
    id: error
    attributes:
      label: Error message
      description: "`pulumi up` prints its outputs last, so you may have to scroll up. Its errors can quote secret values: remove them."
      render: text
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `bin/oxide --version` and `pulumi version`, and your operating system.
      render: text
    validations:
      required: true
  - type: dropdown
    id: cloud
    attributes:
      label: Where the cluster runs
      options:
        - Hetzner Cloud
        - The lab
        - There is no cluster yet
    validations:
      required: true
  - type: textarea
    id: diagnose
    attributes:
      label: Output of `bin/oxide diagnose`
      description: It masks the stack's secrets, but can contain IP addresses and the names of your workloads.
      render: text
  - type: textarea
    id: verify
    attributes:
      label: Output of `bin/oxide verify`
      description: If the cluster is running.
      render: text
  - type: textarea
    id: settings
    attributes:
      label: Settings
      description: The relevant part of `Pulumi.<stack>.yaml`, without `encryptionsalt`, `secure` values, and passwords in patches or Helm values.
      render: yaml
  - type: checkboxes
    id: secrets
    attributes:
      label: Secrets
      options:
        - label: This report contains no tokens, keys or passwords.
          required: true
