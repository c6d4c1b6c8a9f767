/** An error with a `code` for programs and a `message` for people. */
export class VoxmeshError extends Error {
  override readonly name = "VoxmeshError";
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}
