// Bundles the browser code. Run it from the root of the repository.
//
//   npm run build                     writes the dist/ directories, which are committed so that
//                                     cargo needs no npm
//   npm run build -- --watch          writes them again whenever a source changes
//   npm run build -- --check          fails if they differ from what the sources give
//   npm run build -- --test-page DIR  writes the page that chaos/src/peers/browser drives
//   npm run build -- --unit-tests     bundles the tests for Node.js, which cannot run TypeScript
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, watch, writeFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";
import { buildSync, transformSync } from "esbuild";
import { apiTypes } from "./api-types.mjs";
import { licence } from "./licence.mjs";

const UI = "proto/ui";
const PHONE = "pop-node/web";
const CONSOLE = "control-plane/console";
const DESK = "control-plane/desk/web";
const CATALOGUES = "src/platform/language/catalogues";
const ADMIN_CATALOGUES = "src/features/settings/translations";
const WIDGET_WORDS = "widget/words";
const DOCUMENTS = "docs/reference";
/** Editors save in several steps. */
const SETTLE_MS = 50;
const MAX_CONSOLE_GZIP_BYTES = 110_000;
const MAX_DESK_GZIP_BYTES = 220_000;
const MAX_WIDGET_GZIP_BYTES = 15_000;
/** Each line break costs about three bytes after compression. */
const DESK_LINE_LIMIT = 8000;
const BROWSER = /** @type {const} */ ({
  bundle: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
});

/** @param {string} path */
const read = (path) => readFileSync(path, "utf8");

/** @param {string} source */
const generated = (source) => `Generated from ${source} by \`npm run build\`. Do not edit.`;

/**
 * Returns minified files by name. Each begins with the licences of the packages in it.
 * @param {string} source
 * @param {string} entry
 * @param {import("esbuild").BuildOptions} options
 */
function bundleFiles(source, entry, options = {}) {
  const { outputFiles, metafile } = buildSync({
    ...BROWSER,
    entryPoints: [`${source}/${entry}`],
    // A classic script of another website must leave no global names.
    format: entry.endsWith("widget.ts") ? "iife" : "esm",
    alias: entry.startsWith("example/") ? { voxmesh: "./voxmesh.js" } : {},
    external: ["./voxmesh.js", "./catalogues/*"],
    minify: true,
    lineLimit: 500,
    metafile: true,
    write: false,
    outdir: "dist",
    ...options,
  });
  const files = (outputFiles ?? []).map(({ path, text }) => {
    const packages = Object.keys(metafile?.outputs[`dist/${basename(path)}`]?.inputs ?? {}).flatMap(
      (path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? [],
    );
    const notices = [generated(source), ...[...new Set(packages)].sort().map(licence)];
    return /** @type {const} */ ([
      basename(path),
      `/*! ${notices.join("\n\n---\n\n")} */\n${text}`,
    ]);
  });
  return Object.fromEntries(files);
}

/**
 * @param {string} source
 * @param {string} entry
 */
const bundle = (source, entry) => Object.values(bundleFiles(source, entry)).join("");

/**
 * Removes the custom properties that a style sheet never reads.
 * @param {string} css
 */
const withoutUnusedTokens = (css) =>
  css.replace(/(?<=[{;]\s*)(--[\w-]+):[^;}]*;?/g, (all, name) =>
    css.includes(`var(${name})`) ? all : "",
  );

/**
 * Returns the workspace, the administration pages and the code that they share. A page that was
 * opened before an upgrade cannot link the new administration pages, and so asks for a reload.
 */
function deskScripts() {
  const files = bundleFiles(DESK, "src/main.tsx", {
    splitting: true,
    chunkNames: "[name]",
    lineLimit: DESK_LINE_LIMIT,
  });
  const { "main.js": main, "chunk.js": shared = "", "admin.js": admin, ...others } = files;
  if (Object.keys(others).length > 0) throw new Error(`desk serves no ${Object.keys(others)}`);
  const version = `v${createHash("sha256").update(shared).digest("hex").slice(0, 12)}`;
  const check = `import{${version}}from"./chunk.js";\n`;
  return {
    main: main + check,
    admin: admin + check,
    shared: `${shared}export const ${version}=0;\n`,
  };
}

/**
 * @param {string} source
 * @param {string} entry
 */
const page = (source, entry) => `${read(`${source}/${entry}`)}<!-- ${generated(source)} -->\n`;

/**
 * Returns the source by which a content security policy allows a page's inline script.
 * @param {string} html
 */
function inlineScriptHash(html) {
  const script = /<script>(.*?)<\/script>/s.exec(html)?.[1] ?? "";
  return `sha256-${createHash("sha256").update(script).digest("base64")}`;
}

/**
 * Returns the codes of the languages in a folder. English is part of the pages.
 * @param {string} folder
 */
const languagesIn = (folder) =>
  readdirSync(`${DESK}/${folder}`).flatMap((file) => /^(?!en)..(?=\.ts$)/.exec(file) ?? []);

/**
 * @param {string} name
 * @param {string} contents
 */
function catalogueFile(name, contents) {
  const { outputFiles } = buildSync({
    ...BROWSER,
    stdin: { contents, resolveDir: DESK },
    banner: { js: `/*! ${generated(DESK)} */` },
    // Escapes would double the size of most scripts.
    charset: "utf8",
    minify: true,
    lineLimit: 500,
    write: false,
  });
  return { [`${DESK}/dist/catalogues/${name}.js`]: outputFiles[0]?.text ?? "" };
}

/**
 * @param {string} path
 * @returns {[string, string][]}
 */
function readCatalogue(path) {
  const { code } = transformSync(read(`${DESK}/${path}.ts`), { loader: "ts", format: "cjs" });
  const module = { exports: { catalogue: {} } };
  runInNewContext(code, { module });
  return Object.entries(module.exports.catalogue);
}

/**
 * Returns the catalogues of the workspace, and those of the administration pages. These also get
 * the shared messages that only they show.
 * @param {ReturnType<typeof deskScripts>} scripts
 */
function deskCatalogues({ main, shared, admin }) {
  /** @param {string} script */
  const literalsOf = (script) => transformSync(script, { charset: "utf8" }).code;
  const [first, later] = [literalsOf(main) + literalsOf(shared), literalsOf(admin)];
  /** @param {[string, string]} entry */
  const isLater = ([message]) => {
    const literal = JSON.stringify(message);
    return later.includes(literal) && !first.includes(literal);
  };
  /** @param {[string, string][]} entries */
  const script = (entries) =>
    `export const catalogue = ${JSON.stringify(Object.fromEntries(entries))};`;
  /** @type {Record<"workspace" | "administration", Record<string, string>>} */
  const files = { workspace: {}, administration: {} };
  for (const code of languagesIn(CATALOGUES)) {
    const all = readCatalogue(`${CATALOGUES}/${code}`);
    const own = [...all.filter(isLater), ...readCatalogue(`${ADMIN_CATALOGUES}/${code}`)];
    Object.assign(files.workspace, catalogueFile(code, script(all.filter((it) => !isLater(it)))));
    Object.assign(files.administration, catalogueFile(`${code}-admin`, script(own)));
  }
  return files;
}

/**
 * Returns the file that is the largest when gzipped.
 * @param {Record<string, string>} files
 */
function largest(files) {
  const sized = Object.entries(files).map(([path, text]) => ({
    path,
    text,
    size: gzipSync(text).length,
  }));
  const { path, text } = sized.reduce((most, file) => (file.size > most.size ? file : most));
  return { name: basename(path), file: { [path]: text } };
}

/**
 * @param {string} name
 * @param {Record<string, string>} files
 * @param {number} limit
 */
function checkSize(name, files, limit) {
  const size = Object.values(files).reduce((sum, text) => sum + gzipSync(text).length, 0);
  console.log(`The ${name} has ${size} bytes gzipped, of at most ${limit}.`);
  if (size > limit) throw new Error(`the ${name} is too large`);
}

/** Returns the contents of every committed file by its path. */
function distribution() {
  const consoleFiles = {
    [`${CONSOLE}/dist/console.js`]: bundle(CONSOLE, "src/main.tsx"),
    [`${CONSOLE}/dist/console.css`]: bundle(CONSOLE, "src/console.css"),
    [`${CONSOLE}/dist/index.html`]: page(CONSOLE, "src/index.html"),
    [`${CONSOLE}/dist/world.svg`]: read(`${CONSOLE}/src/world.svg`),
  };
  const scripts = deskScripts();
  const deskFiles = {
    [`${DESK}/dist/desk.js`]: scripts.main,
    [`${DESK}/dist/chunk.js`]: scripts.shared,
    [`${DESK}/dist/desk.css`]: bundle(DESK, "src/desk.css"),
    [`${DESK}/dist/index.html`]: page(DESK, "src/index.html"),
  };
  const { workspace: catalogues, administration } = deskCatalogues(scripts);
  const widgetWords = Object.assign(
    {},
    ...languagesIn(WIDGET_WORDS).map((code) =>
      catalogueFile(`${code}-chat`, `export * from "./${WIDGET_WORDS}/${code}";`),
    ),
  );
  const widgetFiles = {
    [`${DESK}/dist/widget.js`]: bundle(DESK, "widget/widget.ts"),
    [`${DESK}/dist/chat.js`]: bundle(DESK, "widget/chat.ts"),
    [`${DESK}/dist/chat.css`]: withoutUnusedTokens(bundle(DESK, "widget/chat.css")),
    [`${DESK}/dist/chat.html`]: page(DESK, "widget/chat.html"),
  };
  const words = largest(widgetWords);
  const catalogue = largest(catalogues);
  checkSize(
    `chat widget with ${words.name}`,
    { ...widgetFiles, ...words.file },
    MAX_WIDGET_GZIP_BYTES,
  );
  checkSize("console", consoleFiles, MAX_CONSOLE_GZIP_BYTES);
  checkSize(
    `workspace with ${catalogue.name}`,
    { ...deskFiles, ...catalogue.file },
    MAX_DESK_GZIP_BYTES,
  );
  return Object.entries({
    ...consoleFiles,
    ...deskFiles,
    [`${DESK}/dist/inline-script.hash`]: inlineScriptHash(read(`${DESK}/src/index.html`)),
    [`${DESK}/dist/admin.js`]: scripts.admin,
    [`${DESK}/dist/translator.js`]: bundle(DESK, "src/platform/language/translator.ts"),
    ...catalogues,
    ...administration,
    ...widgetWords,
    ...widgetFiles,
    [`${DESK}/dist/preview.html`]: page(DESK, "widget/preview.html"),
    [`${PHONE}/dist/voxmesh.js`]: bundle(PHONE, "src/voxmesh.ts"),
    [`${PHONE}/dist/example.js`]: bundle(PHONE, "example/main.ts"),
    [`${PHONE}/dist/example.css`]: bundle(PHONE, "example/example.css"),
    [`${PHONE}/dist/index.html`]: page(PHONE, "example/index.html"),
  });
}

/**
 * Leaves a file alone that is up to date, or cargo would compile the crate that embeds it.
 * @param {string} path
 * @param {string} text
 */
function update(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  if (!existsSync(path) || read(path) !== text) writeFileSync(path, text);
}

/** Writes the types that tsc checks the pages against. They are not committed. */
function writeTypes() {
  for (const [source, name] of Object.entries({ [CONSOLE]: "openapi", [DESK]: "desk-openapi" })) {
    const document = JSON.parse(read(`${DOCUMENTS}/${name}.json`));
    update(`${source}/src/schema.d.ts`, apiTypes(document));
  }
  const { $defs, ...Message } = JSON.parse(read(`${DOCUMENTS}/centre-socket.schema.json`));
  const components = { schemas: { ...$defs, Message } };
  update(`${PHONE}/src/schema.d.ts`, apiTypes({ components, paths: {} }));
}

function writeDistribution() {
  for (const [path, text] of distribution()) update(path, text);
}

/**
 * Returns a folder and all sources' folders in it. Node.js 18 cannot watch a tree on Linux.
 * @param {string} folder
 * @returns {string[]}
 */
function foldersIn(folder) {
  const children = readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && entry.name !== "dist")
    .flatMap(({ name }) => foldersIn(`${folder}/${name}`));
  return [folder, ...children];
}

/** Builds now and after each change. After an error, the last good files stay. */
function buildOnChange() {
  /** @type {import("node:fs").FSWatcher[]} */
  const watchers = [];
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  const schedule = () => {
    clearTimeout(timer);
    timer = setTimeout(build, SETTLE_MS);
  };
  const build = () => {
    try {
      // Folders may have come or gone.
      const folders = [UI, PHONE, CONSOLE, DESK, DOCUMENTS].flatMap(foldersIn);
      const old = watchers.splice(0);
      for (const folder of folders) watchers.push(watch(folder, schedule));
      for (const watcher of old) watcher.close();
      writeTypes();
      writeDistribution();
      console.log("Built. Waiting for changes.");
    } catch (error) {
      console.error(`Not built: ${error instanceof Error ? error.message : error}`);
    }
  };
  build();
}

writeTypes();
const [mode, directory] = process.argv.slice(2);
if (mode === undefined) {
  writeDistribution();
} else if (mode === "--watch") {
  buildOnChange();
} else if (mode === "--check") {
  for (const [path, text] of distribution()) {
    if (read(path) === text) continue;
    console.error(`${path} is out of date. Type: npm run build`);
    process.exitCode = 1;
  }
} else if (mode === "--test-page" && directory) {
  // The page tests the committed voxmesh.js, not its sources.
  const alias = { voxmesh: `./${PHONE}/dist/voxmesh.js` };
  const entryPoints = [`${PHONE}/test/page/page.ts`, `${PHONE}/test/page/worklet.ts`];
  buildSync({ ...BROWSER, entryPoints, alias, outdir: directory });
  const page = '<!doctype html><title>Phones</title><script type="module" src="page.js"></script>';
  writeFileSync(`${directory}/index.html`, page);
} else if (mode === "--unit-tests") {
  const suites = [UI, PHONE, CONSOLE, DESK].map((source) => `${source}/test/unit`);
  const contents = [`${UI}/test/node18`, ...suites].map((path) => `import "./${path}";`).join("");
  const outfile = "node_modules/.cache/unit.cjs";
  buildSync({ stdin: { contents, resolveDir: "." }, bundle: true, platform: "node", outfile });
} else {
  console.error(
    "usage: npm run build [-- --watch | --check | --test-page DIRECTORY | --unit-tests]",
  );
  process.exitCode = 2;
}
