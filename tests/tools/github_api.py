"""A stand-in for GitHub's API of releases, for `tests/release`. It stores uploads in the current directory.

python3 github_api.py SOCKET
"""

import json
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from urllib.parse import parse_qs, urlsplit

RELEASES = "/repos/acme/voxmesh/releases"
URL = f"http://api.github.localhost{RELEASES}/1"
release: dict[str, object] = {}


class Api(BaseHTTPRequestHandler):
    def answer(self, status: int, document: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self) -> None:
        if self.path == f"{RELEASES}/tags/{release.get('tag_name')}" and not release["draft"]:
            self.answer(200, release)
        else:
            self.answer(404, {"message": "Not Found"})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        url = urlsplit(self.path)
        if url.path == f"{RELEASES}/1/assets" and release["draft"]:
            Path(parse_qs(url.query)["name"][0]).write_bytes(body)
            self.answer(201, {})
        elif url.path in [RELEASES, f"{RELEASES}/1"]:
            release.update(json.loads(body), url=URL, html_url=URL, upload_url=f"{URL}/assets{{?name,label}}")
            self.answer(200, release)
        else:
            self.answer(404, {"message": "Not Found"})

    do_HEAD = do_GET
    do_PATCH = do_POST

    def address_string(self) -> str:
        return "gh"


ThreadingUnixStreamServer(sys.argv[1], Api).serve_forever()
