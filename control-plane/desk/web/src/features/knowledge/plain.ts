/** Removes the commonest marks of Markdown, for places that show an article as text. */
export const plainText = (markdown: string) =>
  markdown
    .replace(/!\[[^[\]]*\]\([^()\s]*\)/g, "")
    .replace(/\[([^[\]]+)\]\(([^()\s]+)\)/g, "$1 ($2)")
    .replace(/\*\*([^*\n]+)\*\*/g, "$1")
    .replace(/^#{1,6} |^```.*\n?|^\|[-:| ]*$\n?/gm, "")
    .replace(/^\|(.*)\|$/gm, (_, row) => row.trim().replace(/ *(?<!\\)\| *|<br>/g, " · "))
    .replace(/\\([!-/:-@[\]-`{-~])/g, "$1")
    .trim();
