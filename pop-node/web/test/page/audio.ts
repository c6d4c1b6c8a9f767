const TONES_MAX = 1_000;
const context = new AudioContext({ sampleRate: 48_000, latencyHint: 0.02 });
await context.audioWorklet.addModule("worklet.js");

/** Returns a stream with a sine at -15 dBFS, which no echo or noise filter touches. */
export function tone(hz: number): MediaStream {
  const oscillator = new OscillatorNode(context, { frequency: hz });
  const output = new MediaStreamAudioDestinationNode(context, { channelCount: 1 });
  oscillator.connect(new GainNode(context, { gain: 0.25 })).connect(output);
  oscillator.start();
  return output.stream;
}

/** Measures what one phone receives, over all its calls. */
export class Meter {
  readonly #analyser = new AnalyserNode(context, { fftSize: 4_096, smoothingTimeConstant: 0 });
  readonly #detector = new AudioWorkletNode(context, "tones", { channelCount: 1 });
  /** Chromium decodes a remote track only while an element plays it. */
  readonly #element = Object.assign(new Audio(), { muted: true, autoplay: true });
  readonly #tones: { hz: number; began_ms: number; ended_ms: number | null }[] = [];
  readonly #frames: [number, number[]][] = [];
  #source: MediaStreamAudioSourceNode | undefined;
  #connection: RTCPeerConnection | undefined;

  constructor() {
    this.#analyser.connect(this.#detector).connect(context.destination);
    this.#detector.port.onmessage = ({ data: { hz, at, frame } }) => {
      if (frame) return void this.#frames.push([at, frame]);
      const last = this.#tones.at(-1);
      if (last) last.ended_ms ??= at;
      if (hz > 0) this.#tones.push({ hz, began_ms: at, ended_ms: null });
      if (this.#tones.length > TONES_MAX) this.#tones.shift();
    };
  }

  listen(connection: RTCPeerConnection): void {
    if (connection === this.#connection) return;
    this.#connection = connection;
    const play = (track: MediaStreamTrack) => {
      const stream = new MediaStream([track]);
      this.#element.srcObject = stream;
      this.#source?.disconnect();
      this.#source = context.createMediaStreamSource(stream);
      this.#source.connect(this.#analyser);
    };
    connection.addEventListener("track", ({ track }) => play(track));
    for (const { track } of connection.getReceivers()) play(track);
  }

  /** Returns the audio since the last call, as frames of 20 ms at 8 kHz with their times. */
  takeFrames(): [number, number[]][] {
    this.#detector.port.postMessage("capture");
    return this.#frames.splice(0);
  }

  async report() {
    if (context.state !== "running") throw new Error(`the AudioContext is ${context.state}`);
    const spectrum = new Float32Array(this.#analyser.frequencyBinCount);
    const samples = new Float32Array(this.#analyser.fftSize);
    this.#analyser.getFloatFrequencyData(spectrum);
    this.#analyser.getFloatTimeDomainData(samples);
    const power = samples.reduce((sum, sample) => sum + sample * sample, 0) / samples.length;
    return {
      hz: (spectrum.indexOf(Math.max(...spectrum)) * context.sampleRate) / samples.length,
      level_db: Math.max(-120, 10 * Math.log10(power)),
      tones: this.#tones,
      ...(await this.#statistics()),
    };
  }

  async #statistics() {
    const isOpen = this.#connection && this.#connection.signalingState !== "closed";
    const reports = new Map(isOpen ? await this.#connection?.getStats() : []);
    const inbound = [...reports.values()].filter(({ type }) => type === "inbound-rtp");
    inbound.sort((a, b) => a.lastPacketReceivedTimestamp - b.lastPacketReceivedTimestamp);
    return {
      ssrcs: inbound.map(({ ssrc }) => ssrc),
      codec: reports.get(inbound.at(-1)?.codecId)?.mimeType ?? null,
    };
  }
}
