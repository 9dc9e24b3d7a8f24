"""ACME client, run as a child process: reads an AcmeOrder from stdin and writes an AcmeOutcome to stdout.

For a RenewalQuery instead, it writes the list of suggested times.

This process does not serve the http-01 challenge: Corral's load balancer on every host answers any token with the
account's thumbprint. Nor does this process ever see the certificate's private key.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from datetime import datetime, timedelta
from typing import Any

import msgspec
from acme import challenges, client, errors, messages
from josepy.jwa import ES256
from josepy.jwk import JWKEC

from node.capabilities.domains.acme.dns_records import DnsProviderError, published_record
from node.capabilities.domains.acme.internet import ORDER_TIMEOUT, AcmeOrder, AcmeOutcome, RenewalQuery
from node.capabilities.domains.acme.keys import load_key
from node.config import VERSION
from node.runtime.memfd import create_memfd

REQUEST_TIMEOUT = 30
"""Timeout of one HTTP request to the ACME server, in seconds."""


def _open_network(key: JWKEC | None, ca_file: str | None) -> client.ClientNetwork:
    trust: Any = ca_file or True  # The library hands it on to `requests`, which also takes a file.
    return client.ClientNetwork(
        key, alg=ES256, verify_ssl=trust, user_agent=f"corral/{VERSION}", timeout=REQUEST_TIMEOUT
    )


def fetch_renewal_times(query: RenewalQuery, ca_file: str | None) -> Iterator[int | None]:
    """Yield a random time (epoch ms) in the server's window for each certificate, or None if it names no window."""
    net = _open_network(None, ca_file)
    server = client.ClientV2(client.ClientV2.get_directory(query.directory, net), net)
    for chain in query.chains:
        try:
            suggested, _ = server.renewal_time(chain.encode())
        except Exception:  # The library lets errors of several others through.
            suggested = None
        yield None if suggested is None else round(suggested.timestamp() * 1000)


class OrderRun:
    """Executes one ACME order, tracking its progress and the server's Retry-After header.

    `ca_file` is the path of the CA bundle that verifies the ACME server; None uses the default CAs.
    """

    def __init__(self, order: AcmeOrder, ca_file: str | None) -> None:
        self._order = order
        self._key = JWKEC(key=load_key(order.account_key))
        self._net = _open_network(self._key, ca_file)
        self._net.session.hooks["response"].append(self._note_retry_after)
        self._retry_after_ms = 0
        self._may_be_issued = False

    def run(self) -> AcmeOutcome:
        """Order the certificate, blocking until it is issued. A failure is returned in the outcome, not raised.

        If the ACME account does not exist yet, it is registered first, which accepts the server's terms of service.
        """
        try:
            return AcmeOutcome(chain=self._fetch_chain())
        except DnsProviderError as error:
            return AcmeOutcome(problem=str(error))
        except Exception as error:  # The library lets errors of several others through.
            problem = ": ".join((self._order.directory, _reason(error)))
            return AcmeOutcome(problem=problem, retry_after_ms=self._retry_after_ms, may_be_issued=self._may_be_issued)

    def _fetch_chain(self) -> str:
        deadline = datetime.now() + timedelta(seconds=ORDER_TIMEOUT - REQUEST_TIMEOUT)
        server = client.ClientV2(client.ClientV2.get_directory(self._order.directory, self._net), self._net)
        self._log_in(server)
        order = server.new_order(self._order.request.encode())
        dns = self._order.challenge
        kind = challenges.DNS01 if dns else challenges.HTTP01
        with ExitStack() as records:
            for pending in (each.body for each in order.authorizations if each.body.status == messages.STATUS_PENDING):
                offered = [each for each in pending.challenges if isinstance(each.chall, kind)]
                if not offered:
                    raise errors.Error(f"the server offers no {kind.typ} challenge")
                if dns:
                    records.enter_context(published_record(dns, offered[0].chall.validation(self._key)))
                server.answer_challenge(offered[0], offered[0].chall.response(self._key))
            order = server.poll_authorizations(order, deadline)
        self._may_be_issued = True
        return str(server.finalize_order(order, deadline).fullchain_pem)

    def _log_in(self, server: client.ClientV2) -> None:
        """Register the account, or look it up by its key, so that no account URL has to be stored."""
        wanted = messages.NewRegistration.from_data(email=self._order.email or None, terms_of_service_agreed=True)
        try:
            server.new_account(wanted)
        except errors.ConflictError as known:
            self._net.account = messages.RegistrationResource(uri=known.location, body=messages.Registration())
            if wanted.contact:
                with suppress(messages.Error):  # The address may have changed; the order does not depend on it.
                    server.update_registration(self._net.account, messages.Registration(contact=wanted.contact))

    def _note_retry_after(self, response: Any, **_: Any) -> None:
        if not response.ok:
            wait = client.ClientV2.retry_after(response, 0) - datetime.now()
            self._retry_after_ms = max(0, round(wait.total_seconds()) * 1000)


def _reason(error: BaseException) -> str:
    """Return the server's own words if there are any, else those of the first cause.  Errors other than those of
    the network and of ACME may quote a key, so they are only named."""
    if isinstance(error, errors.ValidationError):
        error = next(each.error for failed in error.failed_authzrs for each in failed.body.challenges if each.error)
    if isinstance(error, errors.IssuanceError):
        error = error.error
    if isinstance(error, messages.Error):
        return str(error.detail or error)
    while (cause := error.__cause__ or error.__context__) is not None:
        error = cause
    return (str(error) if isinstance(error, OSError | errors.Error) else "") or type(error).__name__


def main() -> None:
    job = msgspec.json.decode(sys.stdin.buffer.read(), type=AcmeOrder | RenewalQuery)
    trusted = create_memfd("acme.ca")  # The library wants a file, and the daemon may have no folder to write to.
    os.write(trusted, job.ca.encode())
    ca_file = f"/proc/self/fd/{trusted}" if job.ca else None
    outcome = OrderRun(job, ca_file).run() if isinstance(job, AcmeOrder) else list(fetch_renewal_times(job, ca_file))
    sys.stdout.buffer.write(msgspec.json.encode(outcome))


if __name__ == "__main__":
    main()
