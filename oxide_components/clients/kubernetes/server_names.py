"""Finds out which API server is behind an address, without credentials."""

import ssl
from contextlib import closing
from http.client import HTTPException
from typing import cast

from urllib3 import ProxyManager
from urllib3.connection import HTTPSConnection
from urllib3.exceptions import HTTPError
from urllib3.util import parse_url
lazy from cryptography import x509

from .api import QUICK_API_TIMEOUT, pool_for


def certificate_names(server: str) -> set[str]:
    """
    Return the DNS names and IP addresses in the certificate at a URL, or none if nothing answers.

    The certificate is not verified, and nothing is sent after the handshake.
    """
    try:
        with closing(_connection(server)) as connection:
            connection.connect()
            der = cast(ssl.SSLSocket, connection.sock).getpeercert(binary_form=True)
        extensions = x509.load_der_x509_certificate(der or b"").extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, HTTPException, HTTPError, ValueError, x509.ExtensionNotFound:
        return set()
    return {str(name.value) for name in names}


def _connection(server: str) -> HTTPSConnection:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    pool = pool_for(server, context)
    target = parse_url(server)
    first_hop = pool.proxy or target
    connection = HTTPSConnection(
        str(first_hop.host),
        first_hop.port,
        timeout=QUICK_API_TIMEOUT,
        ssl_context=context,
        proxy=pool.proxy,
        proxy_config=pool.proxy_config,
    )
    if isinstance(pool, ProxyManager):
        scheme = str(first_hop.scheme)
        connection.set_tunnel(str(target.host), target.port, pool.proxy_headers, scheme)
    return connection
