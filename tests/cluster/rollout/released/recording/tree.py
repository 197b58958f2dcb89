"""Prints each path below /trilith in ZooKeeper with its data, as JSON. It runs on a coordinator."""

import json
from contextlib import suppress
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

OWN = "/run/trilith/controller"

settings = json.loads(Path(f"{OWN}/settings.json").read_text())
records = settings["records"]
passwords = {"trilith": settings["password"], "reader": records["reader"], "records": records["writer"]}
client = KazooClient(
    ",".join(settings["keepers"]),
    auth_data=[("digest", f"{name}:{password}") for name, password in passwords.items()],
    use_ssl=True,
    ca=f"{OWN}/authority.pem",
    certfile=f"{OWN}/node.pem",
    keyfile=f"{OWN}/node.key",
)
client.start(30)
tree = {}
paths = ["/trilith"]
while paths:
    path = paths.pop()
    with suppress(NoNodeError):
        tree[path] = (client.get(path)[0] or b"").decode()
        paths += [f"{path}/{name}" for name in client.get_children(path)]
client.stop()
print(json.dumps(tree, indent=2, sort_keys=True))
