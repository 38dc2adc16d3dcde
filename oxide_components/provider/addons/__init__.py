"""The resources that prepare, repair and wait for the add-ons."""
