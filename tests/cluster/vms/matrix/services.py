"""Prints the services that accept each credential: FOLDER UPSTREAM_ADDRESS CLUSTER_ADDRESS NAME..."""

import socket
import ssl
import struct
import sys
from pathlib import Path

STARTUP = b"\0\3\0\0user\0replicator\0database\0postgres\0\0"
# A request in the name of the hypervisor.
LEASE = b'{"node":4,"boot":"matrix","voters":[1,2,3]}\n{"type":"renew","round":1}\n'
OK = (b"HTTP/1.0 200", b"HTTP/1.1 200")
# For each service: whether it is on the upstream network, its port, a request, and how its answer begins.
SERVICES: dict[str, tuple[bool, int, bytes, tuple[bytes, ...]]] = {
    "api": (True, 443, b"GET /v1/vms HTTP/1.0\r\n%s\r\n", OK),
    "operators": (True, 29811, b"GET /v1/status HTTP/1.0\r\n%s\r\n", OK),
    "agents": (False, 29810, b"GET /v1/facts HTTP/1.0\r\n%s\r\n", OK),
    "leases": (False, 29814, LEASE, (b"{",)),
    "zookeeper": (False, 2281, b"srvr", (b"Zookeeper",)),
    "patroni": (False, 8008, b"GET /liveness HTTP/1.0\r\n%s\r\n", OK),
    # Postgres asks for the password, and libvirt confirms the certificate with one byte.
    "postgres": (False, 5432, struct.pack("!i", len(STARTUP) + 4) + STARTUP, (b"R",)),
    "libvirt": (False, 16514, b"", (b"\1",)),
}


def answer(address: tuple[str, int], request: bytes, credential: Path) -> bytes:
    """Returns the beginning of the answer. A service that is not reached at all is an error."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    header = b""
    if credential.name == "token":
        header = b"Authorization: Bearer " + credential.read_bytes().split()[0] + b"\r\n"
    elif credential.exists():
        context.load_cert_chain(credential)
    with socket.create_connection(address, 30) as plain:
        if address[1] == 5432:
            plain.sendall(struct.pack("!ii", 8, 80877103))
            plain.recv(1)
        try:
            with context.wrap_socket(plain) as stream:
                stream.sendall(request.replace(b"%s", header))
                return stream.recv(64)
        except (ssl.SSLError, ConnectionError):
            return b""


def main(folder: str, upstream: str, cluster: str, *names: str) -> None:
    for name in names:
        accepted = [
            service
            for service, (is_upstream, port, request, good) in SERVICES.items()
            if answer((upstream if is_upstream else cluster, port), request, Path(folder, name)).startswith(good)
        ]
        print(f"{name}:", *accepted)


main(*sys.argv[1:])
