"""Downloads small files, and defines which CAs Oxide trusts on the internet."""

import ssl
from functools import cache
from typing import Any

import requests
import urllib3
from requests.adapters import HTTPAdapter

from .tls import client_context


@cache
def _tls_context() -> ssl.SSLContext:
    """Loading the system's CAs is slow. urllib3 adds those of requests when it connects."""
    return client_context()


class _SystemTrustAdapter(HTTPAdapter):
    """
    Trusts the system's CAs in addition to the bundle of requests.

    A company's CA is often only in the system's store, which is empty for some builds of Python.
    """

    def build_connection_pool_key_attributes(self, *args: Any, **options: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*args, **options)
        return host, {**pool, "ssl_context": _tls_context()}

    def proxy_manager_for(self, proxy: str, **options: Any) -> Any:
        if proxy.lower().startswith("https:"):
            options["proxy_ssl_context"] = _tls_context()
        return super().proxy_manager_for(proxy, **options)


class _SessionWithoutNetrc(requests.Session):
    """Sends only the login in the URL. A `default` entry in ~/.netrc would go to every host."""

    def __init__(self) -> None:
        super().__init__()
        self.auth = _with_login_of_url

    def rebuild_auth(
        self, prepared_request: requests.PreparedRequest, response: requests.Response
    ) -> None:
        if self.should_strip_auth(response.url, str(prepared_request.url)):
            prepared_request.headers.pop("Authorization", None)


def _with_login_of_url(request: requests.PreparedRequest) -> requests.PreparedRequest:
    request.prepare_auth(None)
    return request


def internet_session() -> requests.Session:
    session = _SessionWithoutNetrc()
    session.mount("https://", _SystemTrustAdapter())
    return session


def download(url: str, *, max_bytes: int, timeout: float) -> bytes:
    """Return the first `max_bytes` of a file, or raise OSError with a short reason."""
    try:
        with (
            internet_session() as session,
            session.get(url, timeout=timeout, stream=True) as response,
        ):
            if not response.ok:
                raise OSError(f"HTTP status {response.status_code}")
            return bytes(response.raw.read(max_bytes, decode_content=True))
    except (requests.RequestException, urllib3.exceptions.HTTPError) as error:
        raise OSError(str(_first_cause(error))) from None


def is_untrusted(error: BaseException) -> bool:
    """Return whether a request failed because the server's certificate could not be verified."""
    return isinstance(_first_cause(error), ssl.SSLCertVerificationError)


def _first_cause(error: BaseException) -> BaseException:
    """The errors that wrap the cause quote the URL's path, which may have a token."""
    while isinstance(error, requests.RequestException | urllib3.exceptions.HTTPError):
        cause = error.__cause__ or error.__context__
        if cause is None:
            break
        error = cause
    return error
