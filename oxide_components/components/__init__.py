"""
The Pulumi components that users' programs import, and the code that builds a cluster from them.

`assembly/steps` lists the order in which a cluster is declared.
"""

from oxide_components.engine.host_errors import report_host_errors

# Any component can be the first to reject its arguments.
report_host_errors()
