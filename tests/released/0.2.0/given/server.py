"""An operator's web server on the given port: a voice program, and a receiver of callbacks and events.

Each request becomes a line of requests.jsonl.
"""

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


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers["Content-Length"])).decode()
        body = json.loads(text) if self.path == "/events" else dict(parse_qsl(text))
        headers = {name.lower(): value for name, value in self.headers.items()}
        with open("requests.jsonl", "ab", buffering=0) as file:
            file.write(json.dumps({"path": self.path, "headers": headers, "body": body}).encode() + b"\n")
        reply = DOCUMENTS.get(self.path, "<Response/>").encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/xml")
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer.request_queue_size = 64
ThreadingTCPServer(("127.20.0.30", int(sys.argv[1])), Handler).serve_forever()
