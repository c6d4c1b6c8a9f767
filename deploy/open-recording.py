#!/usr/bin/env python3
"""Opens one object of a recording without Voxmesh. Needs `pip install tink` and OpenSSL.

    open-recording.py PRIVATE_KEY …/TENANT/DAY/RECORDING/PART.wav.sealed > part.wav
"""
import io
import os
import shutil
import subprocess
import sys

import tink
from tink import secret_key_access, streaming_aead

if len(sys.argv) != 3:
    sys.exit(__doc__)
private_key, path = sys.argv[1:]
with open(path, "rb") as file:
    head = file.read(18)
    wrapped = file.read(int.from_bytes(head[16:], "big"))
    sealed = io.BytesIO(file.read())
if not head.startswith(b"VXSEAL01"):
    sys.exit(f"{path} is not a sealed file")

# A KMS or an HSM can do this step instead.
unwrap = ["openssl", "pkeyutl", "-decrypt", "-inkey", private_key]
unwrap += ["-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", "rsa_oaep_md:sha256"]
keyset = subprocess.check_output(unwrap, input=wrapped)

streaming_aead.register()
keys = tink.proto_keyset_format.parse(keyset, secret_key_access.TOKEN)
name = "/".join(os.path.abspath(path).split("/")[-4:]).encode()
with keys.primitive(streaming_aead.StreamingAead).new_decrypting_stream(sealed, name) as content:
    shutil.copyfileobj(content, sys.stdout.buffer)
