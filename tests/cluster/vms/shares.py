"""Writes numbered blocks through QEMU, and answers each line of its input with one line.

The argument is the options of QEMU's driver, and the first line the CHAP secret. Like ESXi, it connects again when a command
gets no answer, and repeats the write that was not acknowledged.
"""
import ctypes, os, select, subprocess, sys, time

BLOCK, PROMPT = 4096, b"qemu-io> "
COMMAND, PAUSE = 15, 300  # the limits of one command and of all tries, in seconds
image, secret = sys.argv[1], os.memfd_create("secret")
os.write(secret, input().encode())
qemu, logins, written, longest = None, 0, 0, 0
print(flush=True)


def answer():
    text = b""
    while not text.endswith(PROMPT):
        part = select.select([qemu.stdout], [], [], COMMAND)[0] and qemu.stdout.read(BLOCK)
        if not part:
            raise OSError(f"no answer: {text}")
        text += part
    return text.removesuffix(PROMPT).decode()


def close():
    global qemu
    if qemu:
        qemu.kill()
        qemu.wait()
    qemu = None


def ask(command):
    global qemu, logins
    if not qemu:
        login = f"secret,id=chap,file=/proc/self/fd/{secret}"
        words = ["qemu-io", "--cache", "writethrough", "--object", login, "--image-opts", image]
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        qemu = subprocess.Popen(words, bufsize=0, pass_fds=[secret], **pipes)
        answer()
        logins += 1
    qemu.stdin.write(f"{command}\n".encode())
    return answer()


def block(verb, number):
    text = ask(f"{verb} -P {number % 255 + 1} {number * BLOCK} {BLOCK}")
    if "failed" in text or f"{BLOCK}/{BLOCK} bytes" not in text:
        raise OSError(f"{verb} of block {number}: {text}")


def write():
    global written, longest
    begin = time.monotonic()
    while True:
        try:
            block("write", written)
            break
        except OSError:
            close()
            if time.monotonic() - begin > PAUSE:
                raise
            time.sleep(1)  # a refusal comes at once
    written, longest = written + 1, max(longest, time.monotonic() - begin)


def check():
    global logins, longest
    write()
    for number in range(written):
        block("read", number)
    result, logins, longest = f"[{written}, {longest}, {logins}]", 0, 0
    return result


def hold():
    """Writes nothing until the next line."""
    print(flush=True)
    return input()


def length():
    close()
    return ask("length").strip()


def capacity(server, path):
    """The bytes of an NFS export, which QEMU does not show."""
    nfs, values = ctypes.CDLL("libnfs.so.14"), (ctypes.c_uint64 * 16)()
    nfs.nfs_init_context.restype = ctypes.c_void_p
    context = ctypes.c_void_p(nfs.nfs_init_context())
    if nfs.nfs_mount(context, server.encode(), path.encode()) or nfs.nfs_statvfs64(context, b"/", values):
        raise OSError(f"cannot read the size of {path}")
    return values[1] * values[2]


try:
    while True:
        if not select.select([sys.stdin], [], [], 0.2)[0]:
            write()
            continue
        verb, *rest = input().split()
        print({"check": check, "hold": hold, "length": length, "capacity": capacity}[verb](*rest), flush=True)
except EOFError:
    pass
finally:
    close()
