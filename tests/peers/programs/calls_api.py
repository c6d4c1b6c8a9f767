"""Places a call at one node and steers it from another, with the unmodified twilio client."""

import io
import sys
import time
import wave

import requests
from twilio.base.exceptions import TwilioRestException
from twilio.rest import Client

token, first, second, web, caller, callee = sys.argv[1:]


def connect(url, password=token):
    client = Client("ACacme", password)
    client.api.base_url = url
    return client


def until(ask, also=503):
    """Asks again as a client should: on a busy machine a node may be out of sight for a moment."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if answer := ask():
                return answer
        except TwilioRestException as error:
            if error.status not in (503, also):
                raise
        time.sleep(0.2)
    raise TimeoutError


def refusal(ask):
    try:
        ask()
    except TwilioRestException as error:
        return f"{error.status} {error.msg}"
    raise AssertionError("it was not refused")


here, there = connect(first), connect(second)
assert refusal(lambda: connect(first, "guess").calls.create(to=callee, from_=caller)).startswith("401")
assert "not a number of this tenant" in refusal(lambda: here.calls.create(to=callee, from_=callee))
for status, body in [(415, {"json": {"To": callee}}), (413, {"data": {"Twiml": "x" * 65536}})]:
    assert requests.post(f"{first}/2010-04-01/Accounts/AC/Calls.json", auth=("", token), **body).status_code == status

placed = here.calls.create(
    to=callee, from_=caller, url=f"{web}/first", record=True,
    status_callback=f"{web}/status", status_callback_event=["answered", "completed"],
)
assert placed.status == "queued" and placed.date_created.year > 2000, vars(placed)
call = there.calls(placed.sid)
until(lambda: call.fetch().status == "in-progress")
[recording] = until(call.recordings.list)
for status in ["paused", "in-progress"]:
    assert until(lambda: call.recordings("Twilio.CURRENT").update(status=status)).status == status
until(lambda: call.update(twiml=f"<Response><Play>{web}/1.wav</Play><Play digits='7w'/></Response>"))
until(lambda: call.fetch().status == "completed")
assert int(until(call.fetch).duration) > 0

until(lambda: there.recordings(recording.sid).fetch().status == "completed", also=404)
sound = requests.get(second + recording.uri.replace(".json", ".wav"), headers={"Authorization": f"Bearer {token}"})
assert sound.ok, sound.text
with wave.open(io.BytesIO(sound.content)) as file:
    assert file.getnchannels() == 2 and file.getnframes() > 4000
print(placed.sid)
