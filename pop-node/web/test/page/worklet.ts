// Finds steady tones in decoded audio. It runs on the audio thread, so a busy page misses none.
declare const sampleRate: number;
declare function registerProcessor(name: string, processor: unknown): void;
declare class AudioWorkletProcessor {
  port: MessagePort;
}

const WINDOW_MS = 20;
/** -40 dBFS. */
const LEVEL_MIN = 0.01;
const TOLERANCE = 0.06;
/** A change counts once it has lasted this many windows. */
const STEADY_WINDOWS = 3;

const isSame = (a: number, b: number) => Math.abs(a - b) <= TOLERANCE * a;

/** Posts `{ hz, at }` whenever the tone changes; 0 Hz stands for none. Once asked, it posts all audio too. */
class ToneDetector extends AudioWorkletProcessor {
  #window = new Float32Array((sampleRate * WINDOW_MS) / 1_000);
  #filled = 0;
  #hz = 0;
  #candidate = { hz: 0, windows: 0 };
  #deviations = 0;
  #isCapturing = false;

  constructor() {
    super();
    this.port.onmessage = () => {
      this.#isCapturing = true;
    };
  }

  process([input]: Float32Array[][]): boolean {
    for (const sample of input?.[0] ?? new Float32Array(128)) {
      this.#window[this.#filled++] = sample;
      if (this.#filled < this.#window.length) continue;
      this.#filled = 0;
      this.#judge(this.#frequency());
      if (this.#isCapturing) this.#postFrame();
    }
    return true;
  }

  /** Tones below 4 kHz need no filter on their way to 8 kHz. */
  #postFrame(): void {
    const samples = this.#window.filter((_, n) => n % (sampleRate / 8_000) === 0);
    const frame = Array.from(samples, (x) => Math.trunc(Math.max(-1, Math.min(1, x)) * 32_767));
    this.port.postMessage({ frame, at: Date.now() });
  }

  /** Measures the time between the first and the last rising zero crossing. */
  #frequency(): number {
    const crossings: number[] = [];
    let energy = 0;
    let previous = 0;
    this.#window.forEach((sample, n) => {
      if (previous < 0 && sample >= 0) crossings.push(n - sample / (sample - previous));
      energy += sample * sample;
      previous = sample;
    });
    if (Math.sqrt(energy / this.#window.length) < LEVEL_MIN || crossings.length < 2) return 0;
    return (sampleRate * (crossings.length - 1)) / ((crossings.at(-1) ?? 0) - (crossings[0] ?? 0));
  }

  #judge(hz: number): void {
    const windows = isSame(this.#candidate.hz, hz) ? this.#candidate.windows + 1 : 1;
    this.#candidate = { hz, windows };
    this.#deviations = isSame(this.#hz, hz) ? 0 : this.#deviations + 1;
    const next = windows >= STEADY_WINDOWS ? hz : 0;
    if (this.#deviations < STEADY_WINDOWS || next === this.#hz) return;
    this.#hz = next;
    this.#deviations = 0;
    this.port.postMessage({ hz: next, at: Date.now() - STEADY_WINDOWS * WINDOW_MS });
  }
}

registerProcessor("tones", ToneDetector);
