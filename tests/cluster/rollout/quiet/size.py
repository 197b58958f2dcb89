"""Measures Prometheus for 3 and for 12 nodes, on a coordinator. For 12, each of the lab's nodes is read under three names."""

import json
import subprocess
import time
import urllib.request
from pathlib import Path

SECONDS = 600


def start(nodes: int) -> subprocess.Popen[bytes]:
    config = json.loads(Path("/run/trilith/prometheus/prometheus.yml").read_text().split("\n", 1)[1])
    job = config["scrape_configs"][0]
    real = job["static_configs"]
    job["static_configs"] = [{**real[it % len(real)], "labels": {"instance": f"n{it}"}} for it in range(nodes)]
    Path(f"/run/size-{nodes}.yml").write_text(json.dumps(config))
    options = f"--config.file=/run/size-{nodes}.yml --storage.tsdb.path=/var/size-{nodes} --web.enable-admin-api"
    return subprocess.Popen(f"prometheus {options} --log.level=error --web.listen-address=127.0.0.1:{9100 + nodes}".split())


def report(nodes: int, process: subprocess.Popen[bytes]) -> None:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{process.pid}/status").read_text().splitlines())
    urllib.request.urlopen(f"http://127.0.0.1:{9100 + nodes}/api/v1/admin/tsdb/snapshot", b"").close()
    process.kill()
    block = next(Path(f"/var/size-{nodes}/snapshots").glob("*/*"))
    counts = json.loads((block / "meta.json").read_text())["stats"]
    each = sum(it.stat().st_size for it in block.glob("chunks/*")) / counts["numSamples"]
    month = each * counts["numSeries"] * 30 * 86400 / 15 / 2**20
    memory = int(status["VmRSS"].split()[0]) // 1024
    print(f"{nodes} nodes: {counts['numSeries']} series, {memory} MiB resident, {each:.2f} bytes a sample, so {month:.0f} MiB in 30 days")


running = {nodes: start(nodes) for nodes in (3, 12)}
# This is the length of the measurement.
time.sleep(SECONDS)
for count, prometheus in running.items():
    report(count, prometheus)
