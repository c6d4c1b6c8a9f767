/** Puts names in place of the ids that have a hash. Any other id might be an ordinary word. */
export const replaceIds = (text: string, names: Record<string, string>) =>
  text.replace(
    /\b[a-z\d][a-z\d-]{0,99}-[\da-f]{8}(-\d+)?\b/g,
    (id) => Object.entries(names).find(([key]) => key.endsWith(`/${id}`))?.[1] ?? id,
  );
