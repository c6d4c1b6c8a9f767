function createTone(context: AudioContext): AudioBufferSourceNode {
  const rate = context.sampleRate;
  const buffer = context.createBuffer(1, 3 * rate, rate);
  const samples = buffer.getChannelData(0);
  for (let n = 0; n < rate; n++) {
    const angle = (2 * Math.PI * n) / rate;
    samples[n] = 0.1 * Math.sin(angle / 2) * (Math.sin(440 * angle) + Math.sin(480 * angle));
  }
  return new AudioBufferSourceNode(context, { buffer, loop: true });
}

/**
 * Returns a function that plays or stops a ring tone. It is one looped buffer, so a hidden tab needs
 * no timer for it. It plays through `output` if given, as only an element has a sink in Firefox.
 */
export function createRinger(output?: HTMLAudioElement): (on: boolean) => void {
  let context: AudioContext | undefined;
  let source: AudioBufferSourceNode | undefined;
  return (on) => {
    if (on === Boolean(source)) return;
    context ??= new AudioContext();
    if (!on) {
      source?.stop();
      source = undefined;
      output?.pause();
      void context.suspend();
      return;
    }
    source = createTone(context);
    if (output) {
      const destination = context.createMediaStreamDestination();
      source.connect(destination);
      output.srcObject = destination.stream;
      output.play().catch(() => {});
    } else {
      source.connect(context.destination);
    }
    source.start();
    void context.resume();
  };
}

const NOTE_S = 0.14;
const FADE_S = 0.4;
const RESUME_TIMEOUT_MS = 500;
/** After a click it will resume, but a busy computer may take seconds to open its audio device. */
const ACTIVATED_TIMEOUT_MS = 5000;

/** Two short notes, which play through `output`. */
export class Chime {
  private context?: AudioContext;
  private destination?: MediaStreamAudioDestinationNode;
  constructor(private readonly output: HTMLAudioElement) {}

  /** Returns whether it can play. A browser may hold sounds back until the first click. */
  async prepare(): Promise<boolean> {
    this.context ??= new AudioContext();
    const limit = navigator.userActivation?.hasBeenActive
      ? ACTIVATED_TIMEOUT_MS
      : RESUME_TIMEOUT_MS;
    const timeout = new Promise((resolve) => setTimeout(resolve, limit));
    await Promise.race([this.context.resume(), timeout]);
    return this.context.state === "running";
  }

  play() {
    const { context, output } = this;
    if (!context) return;
    this.destination ??= context.createMediaStreamDestination();
    for (const [index, frequency] of [660, 880].entries()) {
      const at = context.currentTime + (index + 1) * NOTE_S;
      const note = new OscillatorNode(context, { frequency });
      const volume = new GainNode(context);
      volume.gain.setValueAtTime(0.15, at).exponentialRampToValueAtTime(0.001, at + FADE_S);
      note.connect(volume).connect(this.destination);
      note.onended = () => index > 0 && output.pause();
      note.start(at);
      note.stop(at + FADE_S);
    }
    output.srcObject = this.destination.stream;
    output.play().catch(() => {});
  }
}

export const ring = createRinger();
