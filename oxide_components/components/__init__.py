"""
The Pulumi components that users' programs import, and the code that builds a cluster from them.

`assembly/steps` lists the order in which a cluster is declared.
"""

from oxide_components.engine.host_errors import report_host_errors
from oxide_components.engine.own_process import collect_garbage_rarely

# Any component can be the first to reject its arguments.
report_host_errors()
# Before the components are imported, which is when most collections would run.
collect_garbage_rarely()
