"""Writes snapshots that no file system could give, as anybody with a repository's password can.

The formats are those of "References: Design" in restic's manual.
"""

import base64
import json
import os
import struct
from hashlib import sha256
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

TIME = "2026-01-01T00:00:00Z"


async def write_snapshot(restic, nodes):
    """Add a snapshot of these tree nodes, each with its children in `nodes`, to a local repository; return its id."""
    master, index = json.loads(await restic.run("cat", "masterkey", timeout=60)), []
    key, mac_k, mac_r = map(base64.b64decode, (master["encrypt"], master["mac"]["k"], master["mac"]["r"]))

    def seal(plain):
        nonce = os.urandom(16)
        text = Cipher(algorithms.AES(key), modes.CTR(nonce)).encryptor().update(plain)
        mac_key = mac_r + Cipher(algorithms.AES(mac_k), modes.ECB()).encryptor().update(nonce)
        return nonce + text + Poly1305.generate_tag(mac_key, text)

    def store(kind, content):
        name = sha256(content).hexdigest()
        Path(restic.location, kind, name[:2] if kind == "data" else "", name).write_bytes(content)
        return name

    def store_tree(nodes):
        listed = [
            {"mtime": TIME, "atime": TIME, **each, "subtree": store_tree(each["nodes"]) if "nodes" in each else None}
            for each in nodes
        ]
        tree = json.dumps({"nodes": listed}).encode()
        blob, digest = seal(tree), sha256(tree)
        header = seal(struct.pack("<BI", 1, len(blob)) + digest.digest())
        pack = store("data", blob + header + struct.pack("<I", len(header)))
        index.append(
            {"id": pack, "blobs": [{"id": digest.hexdigest(), "type": "tree", "offset": 0, "length": len(blob)}]}
        )
        return digest.hexdigest()

    snapshot = {"time": TIME, "tree": store_tree(nodes), "paths": ["/"]}
    store("index", seal(json.dumps({"packs": index}).encode()))
    return store("snapshots", seal(json.dumps(snapshot).encode()))
