"""Defines how Oxide verifies a server's certificate."""

import ssl


def client_context(certificate_authority: str | None = None) -> ssl.SSLContext:
    """
    Verify the chain and the host name, against this CA in PEM or else against the system's CAs.

    Python's strict mode also rejects a trusted CA that lacks an extension, as those of many proxies
    do. Pulumi's providers and kubectl accept such a CA, and a user often cannot change it.
    """
    context = ssl.create_default_context(cadata=certificate_authority)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
