"""What desk calls, with fixed answers: a receiver of webhooks, a bridge, an SMS provider, an ERP, engines, and the
mesh's calls API and centre socket.

Each request with a JSON body and each command to the centre becomes a line of requests.jsonl. /late fails until the
file `accept` exists. The centre's tickets wait, and every number that it dials is busy. Its only agent is the one in
the file `agent.json`, which each socket that watches gets once.
"""

import base64
import hashlib
import json
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from threading import Thread

QUEUES = [
    {"name": name, "open": True, "target_s": 20, "free_for_calls": 0, "talking_s": [], "wrap_left_s": []}
    for name in ["sales", "support"]
]
# RFC 6455 §1.3
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Handler(BaseHTTPRequestHandler):
    awaits_agent = False

    def do_GET(self) -> None:
        if self.path == "/centre/v1":
            with suppress(OSError):
                self.serve_centre()
        else:
            self.reply(200, {"id": 7, "name": "Example Ltd", "balance": 12, "token": self.headers["Authorization"]})

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/late" and not Path("accept").exists():
            self.reply(503, {})
        elif self.path.endswith("/Erasures.json"):
            self.reply(200, {"complete": True, "records": 1, "calls": [], "incomplete_at": []})
        elif content.startswith(b"{"):
            body = json.loads(content)
            self.note(body)
            self.reply(200, {"data": [{"embedding": [1, len(text) % 7]} for text in body.get("input", [])]})
        else:
            self.reply(200, {"sid": "SM1", "text": "My card number is 4111 1111 1111 1111."})

    def note(self, body: object) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        with open("requests.jsonl", "ab", buffering=0) as file:
            file.write(json.dumps({"path": self.path, "headers": headers, "body": body}).encode() + b"\n")

    def reply(self, status: int, answer: object) -> None:
        content = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def serve_centre(self) -> None:
        accept = base64.b64encode(hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest())
        head = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: "
        self.wfile.write(head + accept + b"\r\n\r\n")
        Thread(target=self.keep_alive, daemon=True).start()
        while (frame := self.rfile.read(2)) and frame[0] == 0x81:
            size = frame[1] & 127 if frame[1] & 127 < 126 else int.from_bytes(self.rfile.read(2), "big")
            mask = self.rfile.read(4)
            command = json.loads(bytes(byte ^ mask[n % 4] for n, byte in enumerate(self.rfile.read(size))))
            self.note(command)
            self.push({"type": "ok", "id": command.get("id")})
            if command["type"] == "describe":
                self.push({"type": "centre", "tenant": "acme", "skills": ["support"], "queues": QUEUES})
            elif command["type"] == "watch":
                self.awaits_agent = command.get("agents") is True
                self.push({"type": "queues", "queues": QUEUES})
            elif command.get("once"):
                self.push({"type": "ticket", "ticket": command["ticket"], "state": "ended", "result": "busy"})

    def keep_alive(self) -> None:
        with suppress(OSError):
            while True:
                time.sleep(0.5)
                self.push({"type": "alive"})
                if self.awaits_agent and Path("agent.json").exists():
                    self.push({"type": "agents", "now": 0, "agents": [json.loads(Path("agent.json").read_text())]})
                    self.awaits_agent = False

    def push(self, message: object) -> None:
        text = json.dumps(message).encode()
        size = bytes([len(text)]) if len(text) < 126 else b"\x7e" + len(text).to_bytes(2, "big")
        self.wfile.write(b"\x81" + size + text)


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer.daemon_threads = True
ThreadingTCPServer.request_queue_size = 64
ThreadingTCPServer(("127.20.0.30", 8080), Handler).serve_forever()
