/** Runs `burst` actions at once, and then one for each interval. Only the last that waits is run. */
export class Pacer {
  /** When it has its whole burst again. */
  private fullAt = 0;
  private waiting?: () => void;
  private timer?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly burst: number,
    private readonly intervalMs: number,
  ) {}

  run(action: () => void) {
    const delay = this.fullAt - (this.burst - 1) * this.intervalMs - Date.now();
    this.waiting = action;
    if (delay <= 0) this.flush();
    else this.timer ??= setTimeout(() => this.flush(), delay);
  }

  /** Runs the action that waits, if there is one. */
  flush() {
    const action = this.waiting;
    clearTimeout(this.timer);
    this.timer = this.waiting = undefined;
    if (!action) return;
    this.fullAt = Math.max(this.fullAt, Date.now()) + this.intervalMs;
    action();
  }
}
