let context: AudioContext | undefined;
let source: AudioBufferSourceNode | undefined;

/** Plays or stops a ring tone. It is one looped buffer, so a hidden tab needs no timer for it. */
export function ring(on: boolean): void {
  if (!on) {
    source?.stop();
    source = undefined;
    void context?.suspend();
    return;
  }
  if (source) return;
  context ??= new AudioContext();
  const rate = context.sampleRate;
  const buffer = context.createBuffer(1, 3 * rate, rate);
  const samples = buffer.getChannelData(0);
  for (let n = 0; n < rate; n++) {
    const angle = (2 * Math.PI * n) / rate;
    samples[n] = 0.1 * Math.sin(angle / 2) * (Math.sin(440 * angle) + Math.sin(480 * angle));
  }
  source = new AudioBufferSourceNode(context, { buffer, loop: true });
  source.connect(context.destination);
  source.start();
  void context.resume();
}
