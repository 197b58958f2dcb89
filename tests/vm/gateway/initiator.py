"""SCSI commands through libiscsi: initiator.py URL INITIATOR COMMAND [NUMBER]."""

import ctypes as c
import struct
import sys
import time
from urllib.parse import urlsplit

GOOD, CONFLICT, MISCOMPARE = 0, 0x18, 0x0E
NONE, READ, WRITE = 0, 1, 2


class Data(c.Structure):
    _fields_ = [("size", c.c_size_t), ("data", c.c_char_p)]


lib = c.CDLL("libiscsi.so.7")
lib.iscsi_create_context.restype = lib.scsi_create_task.restype = c.POINTER(c.c_int)
lib.iscsi_get_error.restype = c.c_char_p
url, name, command = urlsplit(sys.argv[1]), sys.argv[2], sys.argv[3]
session = lib.iscsi_create_context(name.encode())
lib.iscsi_set_targetname(session, url.path.split("/")[1].encode())
lib.iscsi_set_session_type(session, 2)
# A reservation belongs to the name of the initiator and this ID of its session.
lib.iscsi_set_isid_random(session, 1, 0)
if url.username:
    lib.iscsi_set_initiator_username_pwd(session, *url.username.encode().split(b"%"))
if lib.iscsi_full_connect_sync(session, url.hostname.encode(), 0):
    sys.exit(lib.iscsi_get_error(session).decode())


def send(cdb, out=b"", size=512):
    """Returns the status, the sense key and the first 512 bytes of the answer."""
    task = lib.scsi_create_task(len(cdb), cdb, WRITE if out else READ if size else NONE, len(out) or size)
    answer, sense = c.create_string_buffer(512), (c.c_int * 16)()
    if not out:
        lib.scsi_task_add_data_in_buffer(task, 512, answer)
    lib.iscsi_scsi_command_sync(session, 0, task, c.byref(Data(len(out), out)) if out else None)
    return lib.scsi_task_get_status(task, sense), sense[1], answer.raw


def ask(cdb, out=b""):
    status, key, answer = send(cdb, out)
    assert status == GOOD, (cdb.hex(), status, key)
    return answer


def block(operation):
    """A command for the first block."""
    return struct.pack(">BxQI2x", operation, 0, 1)


def count():
    """Raises the counter, and returns how often another initiator was faster."""
    left, lost = int(sys.argv[4]), 0
    while left:
        old = ask(block(0x88))
        status, key, _ = send(block(0x89), old + (int.from_bytes(old) + 1).to_bytes(512))
        assert status == GOOD or key == MISCOMPARE, (status, key)
        left, lost = left - (status == GOOD), lost + (status != GOOD)
    return lost


def reserve():
    """Registers a key, and reserves the disk as Write Exclusive."""
    for action, old, new in (0, 0, 7), (1, 7, 0):
        ask(struct.pack(">BBB2xIx", 0x5F, action, 1, 24), struct.pack(">QQ8x", old, new))


def free():
    """Waits up to two seconds for the end of another initiator's reservation."""
    deadline = time.monotonic() + 2
    while (status := send(block(0x88))[0]) != GOOD:
        assert time.monotonic() < deadline, status
    return "free"


commands = {
    "count": count,
    "counter": lambda: int.from_bytes(ask(block(0x88))),
    "naa": lambda: ask(bytes([0x12, 1, 0x83, 2, 0, 0]))[8:24].hex(),
    "mib": lambda: (int.from_bytes(ask(struct.pack(">BBQI2x", 0x9E, 0x10, 0, 512))[:8]) + 1) >> 11,
    "reserve": reserve,
    "reserve6": lambda: send(bytes([0x16, 0, 0, 0, 0, 0]), size=0)[0],
    "free": free,
    "zero": lambda: {GOOD: "written", CONFLICT: "conflict"}[send(block(0x8A), bytes(512))[0]],
}
print(commands[command]())
lib.iscsi_logout_sync(session)
