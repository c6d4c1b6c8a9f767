"""The web server of a contact centre. It prints each request and event whose signature is right."""

import json
import os
import sys
from pathlib import Path

from flask import Flask, Response, abort, jsonify, request, send_file
from standardwebhooks import Webhook
from twilio.request_validator import RequestValidator
from twilio.twiml.voice_response import VoiceResponse

app = Flask(__name__)
validators = [RequestValidator(secret) for secret in os.environ["SECRET"].split(",")]


def log(fields: dict[str, object]) -> None:
    os.write(1, f"{json.dumps(fields)}\n".encode())


def receive() -> str:
    log(Webhook(Path("events.secret").read_text()).verify(request.get_data(), dict(request.headers)))
    return ""


def play(name: str) -> Response:
    return send_file(Path.cwd() / f"{name}.wav", max_age=600)


def serve(path: str) -> Response | str:
    signature = request.headers["X-Twilio-Signature"]
    if not any(validator.validate(request.url, request.form, signature) for validator in validators):
        abort(403)
    log({"path": path, **request.values.to_dict()})
    reply = VoiceResponse()
    if path == "lookup":
        return jsonify(data={"customer": 4711})
    if path == "start":
        reply.start().recording()
        enqueue = reply.enqueue("support", wait_url="/wait", action="/after")
        enqueue.task(json.dumps({"language": "en", "data": {"order": 7}}))
    elif path == "wait":
        reply.play("/wait.wav", loop=0)
    elif path == "enqueue":
        reply.enqueue(request.args["queue"])
    return str(reply)


app.add_url_rule("/events", view_func=receive, methods=["POST"])
app.add_url_rule("/<name>.wav", view_func=play)
app.add_url_rule("/<path>", view_func=serve, methods=["POST"])
app.run(sys.argv[1], 8081)
