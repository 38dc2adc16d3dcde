"""
Parsers and helpers for text formats that users and other tools write: YAML, machine config patches,
cron schedules, JSONPath and key files.
"""
