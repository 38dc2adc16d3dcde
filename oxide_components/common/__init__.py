"""Constants, formats and process utilities that all other packages can use."""
