"""Prints the entries in ZooKeeper that each account may read and write: FILE with the settings of a coordinator."""

import json
import sys
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoAuthError

OWN = "/run/trilith/controller"
PATHS = ["upgrade", "vms/records", "vms/tokens", "vms/revoked", "vms/volumes", "vms/nodes/1", "vms/nodes/4"]


def rights(client: KazooClient, path: str) -> str:
    """Changes nothing: ZooKeeper checks the right to write before it refuses the wrong version."""
    found = ""
    try:
        client.get(path)
        found += "r"
        client.set(path, b"", version=2**30)
    except BadVersionError:
        found += "w"
    except NoAuthError:
        pass
    return found


def main(file: str) -> None:
    settings = json.loads(Path(file).read_text())
    records = settings["records"]
    passwords = {"none": None, "trilith": settings["password"], "reader": records["reader"], "records": records["writer"]}
    for name, password in passwords.items():
        client = KazooClient(
            ",".join(settings["keepers"]),
            auth_data=[("digest", f"{name}:{password}")] if password else [],
            use_ssl=True,
            ca=f"{OWN}/authority.pem",
            certfile=f"{OWN}/node.pem",
            keyfile=f"{OWN}/node.key",
        )
        client.start(30)
        found = {path: rights(client, f"/trilith/{path}") for path in PATHS}
        print(f"{name}:", *(f"{path}={letters}" for path, letters in found.items() if letters))
        client.stop()


main(sys.argv[1])
