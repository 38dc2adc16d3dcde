"""Conversion of resource properties to the values in Pulumi's state."""

from oxide_components.engine.properties import Properties, dump, record
from oxide_components.engine.run import Run


@record
class Props(Properties):
    name: str


class Busy(dict):
    """A dictionary to which another thread adds an entry during each iteration."""

    def items(self):
        for item in super().items():
            self[f"node-{len(self)}"] = "id"
            yield item


def test_dumping_properties_does_not_read_data_shared_by_threads() -> None:
    """Regression: creating 100 nodes failed with "dictionary changed size during iteration"."""
    run = Run()
    run.shared(Busy, "demo")["node"] = "id"

    assert dump(Props(name="demo-cp-1", urn="urn", run=run)) == {"name": "demo-cp-1"}
