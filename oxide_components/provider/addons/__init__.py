"""The resources and checks that prepare, repair and protect the add-ons."""
