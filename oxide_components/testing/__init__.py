"""
Unit tests of Pulumi programs that use Oxide, without a token, talosctl or the network.

    from oxide_components import testing

    def test_the_number_of_servers():
        stack = testing.run("__main__.py", config={"controlPlanes": 3, "workers": 2})
        assert len(stack.of_type("hcloud:index/server:Server")) == 5
"""

from .mocks import Mocks
from .program import run
from .recorder import Recorder, Registration

__all__ = ["Mocks", "Recorder", "Registration", "run"]
