"""Writes a backup of Proxmox, and checks it with an independent reader: vma.py OUTPUT CONFIGURATION DISK=FILE…"""

import hashlib
import mmap
import struct
import sys
import uuid
from pathlib import Path

from dissect.archive.vma import VMA

BLOCK = 4096
CLUSTER = 16 * BLOCK
SLOTS = 59  # clusters in an extent
FIXED = 12288  # bytes of the header before its blobs
ZEROS = bytes(BLOCK)
UUID = uuid.uuid4().bytes


def sealed(head: bytes, at: int) -> bytes:
    return head[:at] + hashlib.md5(head).digest() + head[at + 16 :]


def header(configuration: bytes, disks: dict) -> bytes:
    head, blobs = bytearray(FIXED), bytearray(1)

    def add(at: int, blob: bytes) -> None:
        struct.pack_into(">I", head, at, len(blobs))
        blobs.extend(struct.pack("<H", len(blob)) + blob)

    add(2044, b"qemu-server.conf\0")
    add(3068, configuration)
    for device, (name, data) in enumerate(disks.items(), 1):
        add(4096 + 32 * device, name.encode() + b"\0")
        struct.pack_into(">Q", head, 4104 + 32 * device, len(data))
    size = FIXED + len(blobs) + -len(blobs) % 512
    struct.pack_into(">4sI16s24x3I", head, 0, b"VMA", 1, UUID, FIXED, len(blobs), size)
    return sealed(bytes(head + blobs).ljust(size, b"\0"), 32)


def extent(clusters: list) -> bytes:
    slots, blocks = b"", []
    for at, device, data in clusters:
        mask = 0
        for bit, start in enumerate(range(at, at + CLUSTER, BLOCK)):
            block = data[start : start + BLOCK].ljust(BLOCK, b"\0")
            if block != ZEROS:
                mask |= 1 << bit
                blocks.append(block)
        slots += struct.pack(">HxBI", mask, device, at // CLUSTER)
    head = struct.pack(">4s2xH16s16x472s", b"VMAE", len(blocks), UUID, slots)
    return sealed(head, 24) + b"".join(blocks)


def check(backup: VMA, configuration: bytes, disks: dict) -> None:
    assert backup.config("qemu-server.conf") == configuration
    assert [(it.name, it.size) for it in backup.devices()] == [(name, len(it)) for name, it in disks.items()]
    for device in backup.devices():
        stream, piece = device.open(), 16 << 20
        for at in range(0, device.size, piece):
            assert stream.read(piece) == disks[device.name][at : at + piece], (device, at)


def main(output: str, configuration_file: str, *pairs: str) -> None:
    configuration, disks = Path(configuration_file).read_bytes(), {}
    for name, path in (it.split("=") for it in pairs):
        with open(path, "rb") as file:
            disks[f"drive-{name}"] = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    # As in the backup of a running VM, the disks alternate and a cluster comes early.
    numbered = enumerate(disks.values(), 1)
    clusters = sorted((at, device, data) for device, data in numbered for at in range(0, len(data), CLUSTER))
    clusters.insert(0, clusters.pop())
    with open(output, "w+b") as file:
        file.write(header(configuration, disks))
        for first in range(0, len(clusters), SLOTS):
            file.write(extent(clusters[first : first + SLOTS]))
        check(VMA(file), configuration, disks)


main(*sys.argv[1:])
