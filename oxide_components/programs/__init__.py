"""Entry points that declare components: from stack settings, and from other languages."""
