// Debian 12's Node.js lacks the methods of ES2023 that change a copy of an array.
const changes: Record<string, (copy: unknown[], ...args: never[]) => unknown> = {
  toReversed: (copy) => copy.reverse(),
  toSorted: (copy, compare) => copy.sort(compare),
  toSpliced: (copy, ...args) => Reflect.apply(copy.splice, copy, args),
  with: (copy, index, value) => copy.splice(index, 1, value),
};

for (const [name, change] of Object.entries(changes)) {
  if (name in Array.prototype) continue;
  Object.defineProperty(Array.prototype, name, {
    value(this: unknown[], ...args: never[]): unknown[] {
      const copy = [...this];
      change(copy, ...args);
      return copy;
    },
  });
}
