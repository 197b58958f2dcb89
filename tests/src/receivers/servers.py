"""Receives mail, webhooks and syslog on one address, and appends a line for each message to a file of that name."""

import asyncio
import email
import email.policy
import http.server
import ssl
import sys
import threading
import time
from pathlib import Path

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword

ADDRESS = sys.argv[1]


def note(name: str, text: str) -> None:
    with open(name, "a", encoding="utf-8") as file:
        file.write(" ".join(text.splitlines()) + "\n")


class Hooks(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer(str(time.time()))

    def do_POST(self) -> None:
        self.answer(self.rfile.read(int(self.headers["Content-Length"])).decode())

    def answer(self, text: str) -> None:
        note(Path(self.path).name, text)
        self.send_response(204)
        self.end_headers()


class Mailbox:
    async def handle_DATA(self, _server: SMTP, _session: object, envelope: Envelope) -> str:
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        note(envelope.rcpt_tos[0].split("@")[0], f"Subject: {mail['Subject']}\n{mail.get_content()}")
        return "250 OK"


def sign_in(_server: SMTP, _session: object, _envelope: Envelope, _mechanism: str, account: LoginPassword) -> AuthResult:
    return AuthResult(success=account == (b"cloud", Path("password").read_bytes()), handled=False)


class Datagrams(asyncio.DatagramProtocol):
    def datagram_received(self, data: bytes, _address: object) -> None:
        note("syslog-udp", data.decode())


async def frames(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    name = "syslog-tls" if writer.get_extra_info("sslcontext") else "syslog-tcp"
    try:
        while True:
            note(name, (await reader.readexactly(int(await reader.readuntil(b" ")))).decode())
    except asyncio.IncompleteReadError:
        writer.close()


async def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("certificate", "key")
    plain, secure = (http.server.ThreadingHTTPServer((ADDRESS, port), Hooks) for port in (80, 443))
    # A handshake in `accept` would block all later clients if a node loses its power in the middle of it.
    secure.socket = tls.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
    for server in (plain, secure):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    loop = asyncio.get_running_loop()
    strict = {"tls_context": tls, "require_starttls": True, "auth_required": True, "authenticator": sign_in}
    await loop.create_server(lambda: SMTP(Mailbox(), hostname="mail", **strict), ADDRESS, 587)
    await loop.create_server(lambda: SMTP(Mailbox(), hostname="mail"), ADDRESS, 465, ssl=tls)
    await loop.create_datagram_endpoint(Datagrams, (ADDRESS, 514))
    await asyncio.start_server(frames, ADDRESS, 514)
    await (await asyncio.start_server(frames, ADDRESS, 6514, ssl=tls)).serve_forever()


asyncio.run(main())
