"""Prints the present code of an authenticator app (RFC 6238): SECRET in base32."""

import base64
import hmac
import sys
import time

secret = sys.argv[1]
key = base64.b32decode(secret + "=" * (-len(secret) % 8), casefold=True)
digest = hmac.digest(key, (int(time.time()) // 30).to_bytes(8), "sha1")
offset = digest[-1] & 15
print(f"{(int.from_bytes(digest[offset : offset + 4]) & 0x7FFFFFFF) % 10**6:06}")
