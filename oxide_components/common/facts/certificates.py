"""Reads the expiry dates of the certificates in a kubeconfig or a talosconfig."""

import base64
import re
from datetime import UTC, datetime, timedelta
from typing import Final

lazy from cryptography import x509

NOTICE: Final = timedelta(days=28)
"""
Oxide warns about a certificate that expires within this time. The period is shorter than a month,
because the Pulumi providers renew a certificate only during its last month.
"""

_RENEWAL: Final = 'run `pulumi up` without `--refresh`, then `eval "$(oxide access)"`'
"""
The advice that messages give for an expired client certificate. It says to omit `--refresh`,
because a refresh would use the expired certificate before the update renews it.
"""

LIFETIME_PATH: Final = "cluster.adminKubeconfig.certLifetime"
"""The machine config field that sets the lifetime of the stack's kubeconfig."""

MIN_LIFETIME: Final = timedelta(days=60)
"""Twice the period before its expiry in which every run renews a certificate."""

_CLIENT: Final = re.compile(r"\b(?:client-certificate-data|crt)\W+([\w+/=]+)")
_AUTHORITY: Final = re.compile(r"\b(?:certificate-authority-data|ca)\"?:\W+([\w+/=]+)")


def client_expiry(config: str) -> datetime | None:
    """Return when the client certificate of a kubeconfig or talosconfig expires, if it has one."""
    return _expiry(_CLIENT, config)


def authority_expiry(config: str) -> datetime | None:
    """Return when the CA certificate of a kubeconfig or talosconfig expires, if it has one."""
    return _expiry(_AUTHORITY, config)


def has_expired(config: str) -> bool:
    """Return whether the client certificate of a kubeconfig or talosconfig has expired."""
    end = client_expiry(config)
    return end is not None and end <= datetime.now(UTC)


def expiry_notice(**configs: str) -> str | None:
    """
    Return a message about the client certificates that have expired or expire soon, or None if
    there are none.

    Each keyword argument is a kubeconfig or a talosconfig. The message refers to it by the
    argument's name.
    """
    now = datetime.now(UTC)
    groups: dict[str, list[str]] = {}
    for name, config in configs.items():
        if (end := client_expiry(config)) and end < now + NOTICE:
            verb = "expired" if end <= now else "will expire"
            groups.setdefault(f"{verb} on {end:%Y-%m-%d}", []).append(name)
    return "; ".join(f"{' and '.join(names)} {when}" for when, names in groups.items()) or None


def renewal_advice(kubeconfig: str) -> str:
    """Return the fix for credentials that have expired or expire soon."""
    certificate = _certificate(_CLIENT, kubeconfig)
    if (
        certificate
        and certificate.not_valid_after_utc - certificate.not_valid_before_utc < MIN_LIFETIME
    ):
        # The first update renews the kubeconfig before it changes the machine configs.
        return f"remove {LIFETIME_PATH} from the patches and run `pulumi up`. Then {_RENEWAL}"
    return _RENEWAL


def _expiry(pattern: re.Pattern[str], config: str) -> datetime | None:
    certificate = _certificate(pattern, config)
    return certificate.not_valid_after_utc if certificate else None


def _certificate(pattern: re.Pattern[str], config: str) -> x509.Certificate | None:
    if not (match := pattern.search(config)):
        return None
    try:
        return x509.load_pem_x509_certificate(base64.b64decode(match[1]))
    except ValueError:
        return None
