import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Phone, type PhoneOptions } from "../src/phone";
import { devices, type FakeConnection, FakeSocket, microphone, pass, token } from "./fakes";

const POPS = ["wss://a.example", "wss://b.example"];
const PING = "\r\n\r\n";

async function start(context: TestContext, options: Partial<PhoneOptions> = {}): Promise<Phone> {
  await pass();
  const phone = new Phone({ token: token("u1"), pops: POPS, microphone, ...options });
  context.after(() => phone.close());
  await pass();
  return phone;
}

/** Answers the last request of a method on the newest socket, and returns that request. */
function respond(method: string, status = "200 OK"): string {
  const request = FakeSocket.last.take().findLast((text) => text.startsWith(method)) ?? "";
  const headers = request.match(/^(Via|From|To|Call-ID|CSeq|Contact):.*/gm) ?? [];
  FakeSocket.last.receive(`SIP/2.0 ${status}\r\n${headers.join("\r\n")}\r\n\r\n`);
  return request;
}

function register(): string {
  FakeSocket.last.open();
  return respond("REGISTER");
}

/** Rings the phone and returns the status of its last response. */
function invite(id: string, ticket: string): string | undefined {
  FakeSocket.last.receive(
    `INVITE sip:u1@web SIP/2.0\r\nVia: SIP/2.0/WSS pop;branch=z9hG4bK${id}\r\n` +
      `From: <sip:+4930123@pop>;tag=${id}\r\nTo: <sip:u1@web>\r\nCall-ID: ${id}\r\n` +
      `CSeq: 1 INVITE\r\nContact: <sip:pop>\r\nX-Voxmesh-Ticket: ${ticket}\r\n` +
      "Content-Type: application/sdp\r\n\r\nv=0\r\nm=audio 9 UDP/TLS/RTP/SAVPF 0\r\n",
  );
  return FakeSocket.last.take().at(-1)?.split(" ")[1];
}

/** Rings the phone, which answers. */
async function talk(phone: Phone, id: string, ticket: string): Promise<void> {
  invite(id, ticket);
  phone.call?.answer();
  await pass();
  const headers = FakeSocket.last.take()[0]?.match(/^(Via|From|To|Call-ID):.*/gm) ?? [];
  FakeSocket.last.receive(
    `ACK sip:u1@web SIP/2.0\r\n${headers.join("\r\n")}\r\nCSeq: 1 ACK\r\n\r\n`,
  );
  assert.equal(phone.call?.state, "active");
}

const sentBye = () => FakeSocket.last.take().some((text) => text.startsWith("BYE"));

test("a call without an ICE candidate fails, and one that rings does not", async (context) => {
  const phone = await start(context);
  register();
  const wait = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      await pass(1_000);
      FakeSocket.last.receive("\r\n");
    }
  };
  const stuck = phone.dial("112");
  (stuck.connection as unknown as FakeConnection).iceGatheringState = "gathering";
  await wait(7);
  assert.equal(stuck.state, "calling");
  await wait(1);
  assert.deepEqual([stuck.state, stuck.ended], ["ended", { by: "lost", reason: "No Network" }]);
  const ringing = phone.dial("112");
  await wait(20);
  assert.equal(ringing.state, "calling");
});

test("a failed re-INVITE sends no BYE, so the caller stays", async (context) => {
  const phone = await start(context);
  register();
  await talk(phone, "one", "T-1");
  phone.call?.hold(true);
  await pass();
  respond("INVITE", "500 Server Error");
  assert.deepEqual([phone.call?.ended?.by, sentBye()], ["lost", false]);
  await talk(phone, "two", "T-1");
  phone.call?.hangUp();
  assert.ok(sentBye());
});

test("a recovered call stays muted, and the next call does not", async (context) => {
  const phone = await start(context);
  const isHeard = () => phone.call?.connection?.getSenders()[0]?.track?.enabled;
  register();
  await talk(phone, "one", "T-1");
  phone.call?.mute(true);
  await talk(phone, "two", "T-1");
  assert.deepEqual([phone.call?.isMuted, isHeard()], [true, false]);
  phone.call?.hangUp();
  await talk(phone, "three", "T-2");
  assert.deepEqual([phone.call?.isMuted, isHeard()], [false, true]);
});

const sender = (phone: Phone) => phone.call?.connection?.getSenders()[0];
const source = (phone: Phone) => sender(phone)?.track?.getSettings().deviceId;

test("a call returns to its headset after replugging, and stays muted", async (context) => {
  await devices.plug("laptop", "headset");
  const phone = await start(context, { microphone: undefined, microphoneId: "headset" });
  register();
  await talk(phone, "one", "T-headset");
  phone.call?.mute(true);
  assert.equal(source(phone), "headset");
  await devices.plug("laptop");
  assert.deepEqual([source(phone), phone.error], ["laptop", undefined]);
  await devices.plug("laptop", "headset");
  assert.equal(source(phone), "headset");
  await devices.plug();
  assert.deepEqual([phone.error?.code, phone.error?.reason], ["no_microphone", "missing"]);
  await devices.plug("laptop", "headset");
  assert.deepEqual([source(phone), phone.error], ["headset", undefined]);
  await phone.setMicrophone("laptop");
  assert.deepEqual([source(phone), sender(phone)?.track?.enabled], ["laptop", false]);
  const late = phone.setMicrophone("headset");
  phone.close();
  await late;
  await devices.plug("headset");
  assert.equal(devices.tracks.size, 0);
});

test("digits just after the answer wait until the media is connected", async (context) => {
  const phone = await start(context);
  register();
  await talk(phone, "one", "T-early");
  const dtmf = sender(phone)?.dtmf as unknown as { canInsertDTMF: boolean; toneBuffer: string };
  dtmf.canInsertDTMF = false;
  phone.call?.sendDigits("5");
  phone.call?.sendDigits("#");
  assert.throws(() => phone.call?.sendDigits("1".repeat(63)), { code: "bad_digits" });
  dtmf.canInsertDTMF = true;
  phone.call?.connection?.dispatchEvent(new Event("connectionstatechange"));
  assert.equal(dtmf.toneBuffer, "5#");
});

test("another tab mutes the call and sends digits, but cannot reach the next call", async (context) => {
  const first = await start(context);
  register();
  await talk(first, "one", "T-tabs");
  const call = (await start(context)).otherTab?.call;
  call?.mute(true);
  call?.sendDigits("12#");
  await pass();
  assert.deepEqual(
    [sender(first)?.track?.enabled, sender(first)?.dtmf?.toneBuffer],
    [false, "12#"],
  );
  assert.throws(() => call?.sendDigits("x"), { code: "bad_digits" });
  first.call?.hangUp();
  await talk(first, "two", "T-next");
  call?.hangUp();
  await pass();
  assert.equal(first.call?.state, "active");
});

test("tabs take the phone from each other without a BYE, and keep the mute", async (context) => {
  const first = await start(context);
  register();
  await talk(first, "one", "T-move");
  const second = await start(context);
  for (const [from, to, isMuted] of [
    [first, second, true],
    [second, first, false],
  ] as const) {
    const socket = FakeSocket.last;
    from.call?.mute(isMuted);
    await to.takeOver();
    await pass();
    assert.deepEqual([from.state, socket.readyState, socket.take()], ["other_tab", 3, []]);
    assert.equal(devices.tracks.size, 1);
    register();
    await talk(to, `moved-${isMuted}`, "T-move");
    await pass();
    assert.deepEqual(
      [sender(to)?.track?.enabled, from.otherTab?.call?.isMuted],
      [!isMuted, isMuted],
    );
  }
});

test("a call that could not be recovered keeps the phone in its tab", async (context) => {
  const first = await start(context);
  register();
  first.dial("112");
  const second = await start(context);
  await assert.rejects(second.takeOver(), { code: "busy" });
  assert.deepEqual(
    [first.call?.state, second.state, devices.tracks.size],
    ["calling", "other_tab", 2],
  );
});

test("a draining POP is left when the call ends", async (context) => {
  const phone = await start(context);
  register();
  await talk(phone, "one", "T-1");
  phone.login.setToken(token("u1", 7_200));
  respond("REGISTER", "503 Service Unavailable");
  await pass(100);
  assert.equal(FakeSocket.last.url, POPS[0]);
  phone.call?.hangUp();
  await pass(100);
  assert.equal(FakeSocket.last.url, POPS[1]);
});

test("a closed socket moves the same contact to the next POP at once", async (context) => {
  const phone = await start(context);
  const contact = /^Contact:.*/m.exec(register())?.[0];
  assert.equal(phone.pop, POPS[0]);
  FakeSocket.last.close();
  assert.equal(phone.state, "connecting");
  assert.ok(contact && register().includes(contact));
  assert.equal(phone.pop, POPS[1]);
});

test("a POP that does not answer a ping for 2 s is left", async (context) => {
  const phone = await start(context);
  register();
  await pass(5_000);
  assert.deepEqual(FakeSocket.last.take(), [PING]);
  FakeSocket.last.receive("\r\n");
  await pass(6_900);
  assert.equal(phone.pop, POPS[0]);
  await pass(100);
  assert.equal(FakeSocket.last.url, POPS[1]);
});

test("a call opens the next POP after 0.5 s without a reply, and moves after 1 s", async (context) => {
  const phone = await start(context);
  register();
  await talk(phone, "one", "T-1");
  const first = FakeSocket.last;
  await pass(300 + 400);
  assert.equal(FakeSocket.last, first);
  await pass(100);
  const unneeded = FakeSocket.last.open();
  await pass(400);
  first.receive("\r\n");
  assert.deepEqual([phone.pop, unneeded.readyState, unneeded.take()], [POPS[0], 3, []]);

  await pass(300 + 500);
  const spare = FakeSocket.last.open();
  await pass(500);
  respond("REGISTER");
  assert.deepEqual([phone.pop, FakeSocket.last, phone.call?.state], [POPS[1], spare, "active"]);
});

test("a call stays for 2 s at a silent POP if the next one is silent too", async (context) => {
  const phone = await start(context);
  register();
  await talk(phone, "one", "T-1");
  await pass(300 + 1_900);
  assert.equal(phone.pop, POPS[0]);
  await pass(100);
  assert.equal(phone.pop, undefined);
});

test("unreachable POPs are named, and retried with a backoff", async (context) => {
  const phone = await start(context);
  const before = FakeSocket.all.length;
  for (let ms = 0; ms < 60_000; ms += 100) {
    FakeSocket.last.close();
    await pass(100);
  }
  assert.match(phone.error?.message ?? "", /a\.example or wss:\/\/b\.example.*certificate/);
  const attempts = FakeSocket.all.length - before;
  assert.ok(attempts > 20 && attempts < 70, `${attempts} attempts`);
  await pass(4_000);
  register();
  assert.equal(phone.error, undefined);
});

test("a second call gets 486, and a call pings every 300 ms", async (context) => {
  const phone = await start(context);
  register();
  assert.equal(invite("one", "T-1"), "180");
  assert.equal(invite("two", "T-2"), "486");
  assert.deepEqual([phone.call?.ticket, phone.call?.peer], ["T-1", "+4930123"]);
  await pass(1_000);
  assert.deepEqual(FakeSocket.last.take(), [PING, PING, PING]);
});

test("a call that rang at a lost POP does not block the next offer", async (context) => {
  const phone = await start(context);
  register();
  invite("one", "T-1");
  FakeSocket.last.close();
  assert.equal(phone.call?.ended?.by, "lost");
  register();
  assert.equal(invite("two", "T-2"), "180");
  assert.equal(invite("three", "T-2"), "180", "the same ticket replaces its call");
});

test("an expired token is named and renewed, and a draining POP is left", async (context) => {
  const renewed = token("u1", 7_200);
  const phone = await start(context, { renewToken: async () => renewed });
  FakeSocket.last.open();
  respond("REGISTER", "401 token_expired");
  assert.equal(phone.error?.code, "token_expired");
  await pass(1_000);
  assert.ok(respond("REGISTER", "503 Service Unavailable").includes(`Bearer ${renewed}`));
  await pass();
  register();
  assert.deepEqual([phone.pop, phone.error], [POPS[1], undefined]);
});

test("one tab is the phone, and another takes over when it closes", async (context) => {
  const first = await start(context);
  const sockets = FakeSocket.all.length;
  const second = await start(context);
  assert.deepEqual([second.state, FakeSocket.all.length], ["other_tab", sockets]);
  first.close();
  await pass();
  register();
  assert.equal(second.state, "ready");
});

test("a tab that only waits leaves the application's stream alone", async (context) => {
  await start(context);
  const stream = await microphone();
  const stops = stream.getTracks().map((track) => context.mock.method(track, "stop"));
  const second = new Phone({ token: token("u1"), pops: POPS, microphone: async () => stream });
  context.after(() => second.close());
  await second.openMicrophone();
  await pass();
  assert.equal(second.state, "other_tab");
  assert.deepEqual(
    stops.map((stop) => stop.mock.callCount()),
    [0],
  );
});

test("a phone registers only once it has a microphone", async (context) => {
  let open = (): Promise<MediaStream> => Promise.reject({ name: "NotAllowedError" });
  const sockets = FakeSocket.all.length;
  const phone = await start(context, { microphone: () => open() });
  assert.deepEqual([phone.error?.reason, FakeSocket.all.length], ["blocked", sockets]);
  open = () => Promise.reject({ name: "NotReadableError" });
  await assert.rejects(phone.openMicrophone(), { code: "no_microphone", reason: "busy" });
  open = microphone;
  await phone.openMicrophone();
  register();
  assert.deepEqual([phone.state, phone.error], ["ready", undefined]);
});

test("bad options and targets are refused by name", async (context) => {
  for (const bad of ["", "a.b.c", `${token("u1")}\r\nX: y`, token("u1@evil")]) {
    assert.throws(() => new Phone({ token: bad, pops: POPS }), { code: "token_malformed" });
  }
  for (const pops of [[], ["https://a.example"], ["wss://["]]) {
    assert.throws(() => new Phone({ token: token("u1"), pops }), { code: "bad_url" });
  }
  const phone = await start(context);
  assert.throws(() => phone.dial("100"), { code: "not_ready" });
  register();
  assert.throws(() => phone.dial("u2"), { code: "bad_target" });
  assert.throws(() => phone.dial("1>\r\nX: y"), { code: "bad_target" });
  assert.throws(() => phone.login.setToken(token("u2")), { code: "token_subject" });
});

test("a new list of POPs keeps the socket, and applies to the next one", async (context) => {
  const phone = await start(context);
  register();
  const socket = FakeSocket.last;
  phone.setPops(["wss://b.example", "wss://a.example", "wss://c.example"]);
  assert.equal(FakeSocket.last, socket);
  assert.equal(phone.pop, "wss://a.example");
  assert.throws(() => phone.setPops([]), /"pops" must list/);
  phone.useNextPop();
  register();
  assert.equal(phone.pop, "wss://c.example");
});
