/** Browsers resolve `.` and `..` even as `%2E`, so those are encoded twice and name nothing. */
const segment = (value: string) =>
  /^\.\.?$/.test(value) ? value.replaceAll(".", "%252E") : encodeURIComponent(value);

/** Fills the parameters into an operation's path, and appends the others unless they are empty. */
export function target(operation: string, params: object): string {
  let path = operation.slice(operation.indexOf("/"));
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (path.includes(`{${name}}`)) path = path.replace(`{${name}}`, segment(value));
    else if (value) query.set(name, value);
  }
  return query.size ? `${path}?${query}` : path;
}

/** Builds a path in which every interpolated value is one encoded component. */
export function url(parts: TemplateStringsArray, ...values: string[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}
