"""An operator's web server on the given port: a voice program, a receiver of callbacks and events, a reputation
service, and the metadata of an identity provider.

Each POST becomes a line of requests.jsonl.
"""

import email
import hashlib
import json
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from urllib.parse import parse_qsl

DOCUMENTS = {
    "/answer": '<Response><Pause length="600"/></Response>',
    "/broken": "<Response><Unknown/></Response>",
    "/fallback": "<Response><Hangup/></Response>",
}


def read_multipart(content_type: str, content: bytes) -> dict[str, str]:
    """Returns the fields of a form, with its SHA-256 in place of a file."""
    fields = {}
    for part in email.message_from_bytes(f"Content-Type: {content_type}\r\n\r\n".encode() + content).walk():
        value = part.get_payload(decode=True)
        if isinstance(value, bytes):
            name = str(part.get_param("name", header="Content-Disposition"))
            fields[name] = hashlib.sha256(value).hexdigest() if part.get_filename() else value.decode()
    return fields


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        issuer = "http://127.20.0.30:8080"
        endpoints = {name: f"{issuer}/{name}" for name in ["authorization_endpoint", "token_endpoint", "jwks_uri"]}
        self.reply("application/json", json.dumps({"issuer": issuer, **endpoints}))

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path in ["/events", "/score"]:
            body = json.loads(content)
        elif self.path == "/voicemail":
            body = read_multipart(self.headers["Content-Type"], content)
        else:
            body = dict(parse_qsl(content.decode()))
        headers = {name.lower(): value for name, value in self.headers.items()}
        with open("requests.jsonl", "ab", buffering=0) as file:
            file.write(json.dumps({"path": self.path, "headers": headers, "body": body}).encode() + b"\n")
        if self.path == "/score":
            self.reply("application/json", '{"score": 10}')
        else:
            self.reply("text/xml", DOCUMENTS.get(self.path, "<Response/>"))

    def reply(self, content_type: str, text: str) -> None:
        reply = text.encode()
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer.request_queue_size = 64
ThreadingTCPServer(("127.20.0.30", int(sys.argv[1])), Handler).serve_forever()
