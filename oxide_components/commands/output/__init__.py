"""The filter through which the `oxide` command prints, so that its output can be published."""
