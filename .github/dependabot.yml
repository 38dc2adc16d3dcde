# Untried: this file matches Dependabot's schema, but it has not run on GitHub yet.
# The lab's Go modules are left out, because they must be updated together (CONTRIBUTING.md).
version: 2
updates:
  - package-ecosystem: pip
    directory: /
    schedule:
      interval: monthly
    # Keeps the lower bounds in pyproject.toml.
    versioning-strategy: increase-if-necessary
    groups:
      python:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
