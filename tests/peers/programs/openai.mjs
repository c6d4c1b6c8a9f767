// OpenAI's own layer between a media stream and a mock of their model. It prints its URL, and at
// the end how many bytes of sound went in and out: the layer pads each jump of the timestamps.
import { once } from "node:events";
import { TwilioRealtimeTransportLayer } from "@openai/agents-extensions";
import { WebSocketServer } from "ws";

async function listen() {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  return [server, `ws://127.0.0.1:${server.address().port}/`];
}

const counted = { fromCall: 0, toModel: 0, marks: 0 };
const [[model, modelUrl], [bot, botUrl]] = [await listen(), await listen()];

model.on("connection", (socket) => {
  let answers = 0;
  socket.on("message", (text) => {
    const event = JSON.parse(text);
    if (event.type === "input_audio_buffer.append") counted.toModel += Buffer.byteLength(event.audio, "base64");
    if (counted.toModel < answers * 80000) return;
    const id = `${answers++}`;
    socket.send(JSON.stringify({
      type: "response.output_audio.delta", event_id: id, response_id: id, item_id: id,
      output_index: 0, content_index: 0, delta: Buffer.alloc(8000, 0x80).toString("base64"),
    }));
  });
  socket.on("close", () => console.log(JSON.stringify(counted)));
});

bot.on("connection", (socket) => {
  socket.on("message", (text) => {
    const message = JSON.parse(text);
    if (message.event === "media") counted.fromCall += Buffer.byteLength(message.media.payload, "base64");
    if (message.event === "mark") counted.marks++;
  });
  const layer = new TwilioRealtimeTransportLayer({ twilioWebSocket: socket, url: modelUrl });
  layer.connect({ apiKey: "mock", url: modelUrl });
});
console.log(botUrl);
