"""`oxide new`: create a project, or update Oxide in one."""
