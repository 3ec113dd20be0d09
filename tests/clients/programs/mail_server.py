"""A mail server on aiosmtpd: mail_server.py SCHEME HOST PORT FOLDER. It runs until it is killed.

The folder has `certificate.pem` and `key.pem`. While it has a file `busy`, mail is put off. Each login, and each mail as a
reader sees it, is appended to `seen` there, as a line of JSON.
"""

import asyncio
import email
import email.policy
import json
import ssl
import sys
from pathlib import Path

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session

scheme, host, port = sys.argv[1:4]
folder = Path(sys.argv[4])


def note(**fields: object) -> None:
    with (folder / "seen").open("a") as file:
        file.write(json.dumps(fields) + "\n")


def log_in(_server: SMTP, _session: Session, _envelope: Envelope, _mechanism: str, given: LoginPassword) -> AuthResult:
    note(login=given.login.decode())
    return AuthResult(success=given.password == b"right word", handled=False)


class Mailboxes:
    async def handle_RCPT(self, _server: SMTP, _session: Session, envelope: Envelope, address: str, _options: list[str]) -> str:
        if address.startswith("gone@"):
            return "550 5.1.1 No such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server: SMTP, _session: Session, envelope: Envelope) -> str:
        if (folder / "busy").exists():
            return "451 4.7.1 Try again later"
        mail = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        is_tls = server.transport.get_extra_info("ssl_object") is not None
        note(text=mail.get_content(), recipients=envelope.rcpt_tos, tls=is_tls, **dict(mail.items()))
        return "250 OK"


async def main() -> None:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(folder / "certificate.pem", folder / "key.pem")

    def session() -> SMTP:
        # It would also take a password without TLS, so that only the client prevents that.
        starttls = tls if scheme == "smtp" else None
        return SMTP(Mailboxes(), hostname="mail.test", tls_context=starttls, authenticator=log_in, auth_require_tls=False)

    loop = asyncio.get_running_loop()
    server = await loop.create_server(session, host, int(port), ssl=tls if scheme == "smtps" else None)
    await server.serve_forever()


asyncio.run(main())
