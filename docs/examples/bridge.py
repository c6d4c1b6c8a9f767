"""A bridge for desk's channel `api`, whose one customer is the terminal.

    pip install standardwebhooks
    BRIDGE_SECRET=whsec_… python3 bridge.py https://desk.example.com:8445/channels/NAME 8600

Each line that you type is a message, and a line that is a URL is a file. Set the channel's `url` to
http://127.0.0.1:8600. A real bridge calls `post` from its service's webhook, and sends in `do_POST`.
"""

import json
import os
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

from standardwebhooks import Webhook, WebhookVerificationError

desk, port = sys.argv[1:]
signer = Webhook(os.environ["BRIDGE_SECRET"])
shown: set[str] = set()


def post(event: dict[str, object]) -> None:
    """Repeats the request until desk has stored it. The event's id makes that harmless."""
    body = json.dumps(event)
    while True:
        now = datetime.now(UTC)
        headers = {
            "webhook-id": str(event["id"]),
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": signer.sign(str(event["id"]), now, body),
        }
        try:
            urllib.request.urlopen(urllib.request.Request(desk, body.encode(), headers), timeout=20).close()
            return
        except OSError as error:
            if isinstance(error, urllib.error.HTTPError) and error.code < 500:
                print(error.read().decode(), file=sys.stderr)
                return
            time.sleep(0.5)


class Replies(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            event = signer.verify(self.rfile.read(int(self.headers["content-length"])), dict(self.headers))
        except WebhookVerificationError:
            self.send_error(401)
            return
        # desk sends a message again if it has not seen the answer.
        if event["type"] == "message" and event["id"] not in shown:
            shown.add(event["id"])
            print(event["text"], *(file["url"] for file in event["attachments"]), flush=True)
            receipt = {"type": "status", "id": event["id"], "status": "delivered"}
            threading.Thread(target=post, args=[receipt], daemon=True).start()
        self.send_response_only(204)
        self.end_headers()


threading.Thread(target=HTTPServer(("127.0.0.1", int(port)), Replies).serve_forever, daemon=True).start()
for line in filter(None, map(str.strip, sys.stdin)):
    content: dict[str, object] = {"attachments": [{"url": line}]} if line.startswith(("http://", "https://")) else {"text": line}
    post({"type": "message", "id": str(uuid.uuid4()), "from": {"id": "terminal"}, **content})
