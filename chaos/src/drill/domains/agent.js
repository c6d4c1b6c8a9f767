// Runs before the workspace, and works it as an agent would. Its microphone echoes its speaker, so a
// caller who hears their own tone is heard in both directions.
// Long buffers at the calls' rate, and none before the first call, spare the shared cores.
const audio = new AudioContext({ latencyHint: 0.06, sampleRate: 8000 });
audio.suspend();
const microphone = audio.createMediaStreamDestination();
navigator.mediaDevices.getUserMedia = async () => microphone.stream.clone();

const REPLY_INTERVAL_MS = 1500;
const drill = { replies: 0, closesChats: false };
globalThis.drill = drill;
const answered = new WeakSet();
let echo;
let typedAt = 0;

function click(text) {
  const buttons = [...document.querySelectorAll("button")];
  const button = buttons.find((it) => it.textContent.trim() === text);
  button?.click();
  return Boolean(button);
}
drill.click = click;

function chat(field) {
  if (field.value) {
    click("Send");
  } else if (drill.closesChats && answered.has(field)) {
    click("Resolve");
  } else if (Date.now() > typedAt + REPLY_INTERVAL_MS) {
    typedAt = Date.now();
    answered.add(field);
    drill.replies += 1;
    field.value = String(drill.replies);
    field.dispatchEvent(new Event("input", { bubbles: true }));
  }
}

setInterval(() => {
  const stream = document.querySelector("#speaker")?.srcObject;
  if (stream && stream !== echo?.mediaStream) {
    echo?.disconnect();
    echo = audio.createMediaStreamSource(stream);
    echo.connect(microphone);
    audio.resume();
  }
  for (const text of ["Answer", "Accept", "Done"]) click(text);
  const field = document.querySelector("textarea[aria-label=Reply]");
  const isOwn = document.querySelector(".inbox a.item[aria-current]");
  if (field && isOwn) chat(field);
  else document.querySelector(".inbox a.item[href^='/conversations/']")?.click();
}, 300);
