"""Text formats that users and other tools write: YAML, patches, cron, JSONPath, key files."""
