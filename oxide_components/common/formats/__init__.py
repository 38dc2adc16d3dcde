"""
Parsers and helpers for text formats that users and other tools write: YAML, the text of patches,
cron schedules, JSONPath and key files.
"""
