"""The purposes that secrets are sealed for: the associated data of their encryption (node.model.sealing).

A secret opens only for the purpose that it was sealed for, so these texts are part of the format and never change.
"""

from collections.abc import Mapping


def password_purpose(address: str) -> str:
    """Return the purpose of a registry password; it can be opened only for that registry."""
    return f"password at {address}"


def certificate_purpose(uuid: str) -> str:
    """Return the purpose of a certificate's private key."""
    return f"key of certificate {uuid}"


def domain_purpose(name: str) -> str:
    """Return the purpose of the private key of a domain's certificate."""
    return f"key of domain {name}"


def issuer_purpose(uuid: str) -> str:
    """Return the purpose of the keys of an environment's authority and ACME account."""
    return f"keys of issuer {uuid}"


def dns_provider_purpose(driver: str, url: str) -> str:
    """Return the purpose of a DNS provider's token; it can be opened only for that API."""
    return f"token of DNS provider {driver} at {url}"


def control_plane_purpose(uuid: str) -> str:
    """Return the purpose of the authorities of an environment's Kubernetes."""
    return f"authorities of control plane {uuid}"


def provider_purpose(kind: str, settings: str) -> str:
    """Return the purpose of a login provider's secret; it can be opened only for these settings."""
    return f"secret of {kind} {settings}"


def person_purpose(realm: str, person_id: str) -> str:
    """Return the purpose of the token that a login provider has given for a person."""
    return f"token of {person_id} at {realm}"


def token_purpose(token_id: str) -> str:
    """Return the purpose of a join token's secret."""
    return f"secret of join token {token_id}"


def file_purpose(uuid: str) -> str:
    """Return the purpose of a secret that containers get as a file."""
    return f"value of secret {uuid}"


def cloud_purpose(driver: str, settings: Mapping[str, object]) -> str:
    """Return the purpose of a cloud provider's keys; they can be opened only for that endpoint."""
    return f"keys of {driver} at {settings.get('endpoint', '')}"


def repository_purpose(location: str) -> str:
    """Return the purpose of a repository's password and credentials; they can be opened only for that location."""
    return f"keys of repository {location}"


def git_purpose(url: str) -> str:
    """Return the purpose of the password of a git repository; it can be opened only for that URL."""
    return f"password of git repository {url}"


def receiver_purpose(uuid: str) -> str:
    """Return the purpose of the URL and the login of a receiver of alerts."""
    return f"destination of receiver {uuid}"


def totp_purpose(account_id: int) -> str:
    """Return the purpose of the key that an account shares with its authenticator app."""
    return f"TOTP key of account {account_id}"
