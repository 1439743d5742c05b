"""A certificate authority that issues certificates with any validity period."""

import threading
import time
from pathlib import Path

from support import command

DAY = 86400
CONFIGURATION = """
[ca]
default_ca = tests
[tests]
certificate = ca.crt
private_key = ca.key
database = issued
unique_subject = no
new_certs_dir = .
rand_serial = yes
default_md = sha256
policy = names
x509_extensions = server
[names]
commonName = supplied
[server]
subjectAltName = IP:127.0.0.1
"""


class Authority:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ca_file = directory / "ca.crt"
        self.server_key = directory / "server.key"
        self.lock = threading.Lock()
        directory.mkdir()
        (directory / "issued").touch()
        (directory / "ca.conf").write_text(CONFIGURATION)
        for name in ("ca", "server"):
            self.openssl(f"genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {name}.key")
        self.openssl("req -x509 -key ca.key -subj /CN=ca -days 999 -addext keyUsage=keyCertSign -out ca.crt")
        self.openssl("req -new -key server.key -subj /CN=server -out server.csr")

    def openssl(self, arguments: str) -> bytes:
        with self.lock:
            return command("openssl", *arguments.split(), cwd=self.directory)

    def issue(self, file: Path, age: int, remaining: int) -> None:
        """Replaces a file with a certificate for `server_key`. The times are in seconds."""

        def date(offset: int) -> str:
            return time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + offset))

        period = f"-startdate {date(-age)} -enddate {date(remaining)}"
        draft = file.with_suffix(".draft")
        draft.write_bytes(self.openssl(f"ca -config ca.conf -batch -notext -in server.csr {period}"))
        draft.replace(file)
