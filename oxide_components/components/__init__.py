"""
The Pulumi components that users' programs import, and the code that builds a cluster from them.
"""

from oxide_components.engine.host_errors import report_host_errors

# Any component can be the first to reject its arguments.
report_host_errors()
