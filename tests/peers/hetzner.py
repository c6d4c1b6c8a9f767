"""The part of Hetzner Cloud's API that `hcloud floating-ip` uses, on 127.0.0.1. Its argument is the port."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

SERVERS = [{"id": 11, "name": "fra1"}, {"id": 12, "name": "fra2"}]
ADDRESSES: list[dict[str, Any]] = [
    {"id": 1, "ip": "203.0.113.5", "type": "ipv4", "server": 12},
    {"id": 2, "ip": "203.0.113.50", "type": "ipv4", "server": None},
    {"id": 3, "ip": "2001:db8:1:2::/64", "type": "ipv6", "server": None},
]
ACTION = {"id": 1, "status": "success", "progress": 100}
COLLECTIONS: dict[str, list[dict[str, Any]]] = {"servers": SERVERS, "floating_ips": ADDRESSES, "actions": [ACTION]}


class Api(BaseHTTPRequestHandler):
    def reply(self, status: int, document: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        kind, *rest = url.path.strip("/").split("/")
        rows = COLLECTIONS[kind]
        if self.headers["Authorization"] != "Bearer " + "t" * 64:
            self.reply(401, {"error": {"code": "unauthorized", "message": "unable to authenticate"}})
        elif rest:
            self.reply(200, {kind.removesuffix("s"): next(row for row in rows if row["id"] == int(rest[0]))})
        else:
            names = parse_qs(url.query).get("name")
            self.reply(200, {kind: [row for row in rows if not names or row.get("name") in names]})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        address = next(row for row in ADDRESSES if self.path == f"/floating_ips/{row['id']}/actions/assign")
        address["server"] = body["server"]
        self.reply(201, {"action": ACTION})


HTTPServer(("127.0.0.1", int(sys.argv[1])), Api).serve_forever()
