"""Signs OAuth tokens with a new key, for the loads whose clients log in."""

import json
import subprocess
import time
from base64 import urlsafe_b64encode
from pathlib import Path


class Issuer:
    def __init__(self, directory: Path) -> None:
        self.key, self.keys, self.signed = directory / "issuer.pem", directory / "keys.json", directory / "signed"
        openssl("genpkey", "-algorithm", "ed25519", "-out", self.key)
        public = openssl("pkey", "-in", self.key, "-pubout", "-outform", "DER")[-32:]
        self.keys.write_text(json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encoded(public)}]}))

    def token(self, user: str, groups: list[str]) -> str:
        claims = {"iss": "benches", "sub": user, "iat": 1, "exp": int(time.time()) + 86_400, "groups": groups}
        signed = ".".join(encoded(json.dumps(it, separators=(",", ":")).encode()) for it in ({"alg": "EdDSA"}, claims))
        self.signed.write_text(signed)
        return f"{signed}.{encoded(openssl('pkeyutl', '-sign', '-rawin', '-inkey', self.key, '-in', self.signed))}"


def encoded(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments: str | Path) -> bytes:
    done = subprocess.run(["openssl", *arguments], capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"openssl failed: {done.stderr.decode()}")
    return done.stdout
