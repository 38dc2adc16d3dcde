"""
Tests one small cluster at the real Hetzner, from creation to deletion, and writes a report.

    HCLOUD_TOKEN=... make acceptance

The token's project must be empty. Existing images are allowed and kept. pulumi, kubectl and
talosctl must be on PATH. `lifecycle` has the steps. The other variables are optional:

- ACCEPTANCE_YES: 1 accepts the price without a prompt.
- ACCEPTANCE_SETTINGS: stack settings by path, as JSON, such as {"location": "hel1"}. The run
  chooses the location and the server types that are not set here.
- ACCEPTANCE_OTHER_TYPE: the worker's later server types, in order, such as cx43,cpx32. Default:
  one type of the same family, then one of another family.
- ACCEPTANCE_SKIP: the value of `oxide verify --skip`.
- ACCEPTANCE_REPORT: the report's file. Default: acceptance-report.md.
- HCLOUD_ENDPOINT: a different Hetzner API, such as the lab's.
"""
