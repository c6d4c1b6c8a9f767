// Bundles the browser code.
//
//   node build.mjs                  writes dist/, which is committed so that cargo needs no npm
//   node build.mjs --check          fails if dist/ differs from what the sources give
//   node build.mjs --test-page DIR  writes the page that chaos/src/peers/browser drives
//   node build.mjs --unit-tests     bundles the tests for Node.js, which cannot run TypeScript
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const GENERATED = "Generated from pop-node/web by `npm run build`. Do not edit.";
const BROWSER = /** @type {const} */ ({
  bundle: true,
  format: "esm",
  target: "es2022",
  legalComments: "none",
});

/** @param {string} directory */
function licence(directory) {
  const { name, version } = JSON.parse(readFileSync(`${directory}/package.json`, "utf8"));
  const file = readdirSync(directory).find((file) => /^licen[cs]e/i.test(file));
  if (!file) throw new Error(`${name} has no licence file`);
  return `${name} ${version}\n\n${readFileSync(`${directory}/${file}`, "utf8").trim()}`;
}

/**
 * Returns a minified bundle that begins with the licences of the packages in it.
 * @param {string} entry
 */
function bundle(entry) {
  const { outputFiles, metafile } = buildSync({
    ...BROWSER,
    entryPoints: [entry],
    alias: entry.startsWith("example/") ? { voxmesh: "./voxmesh.js" } : {},
    external: ["./voxmesh.js"],
    minify: true,
    lineLimit: 500,
    metafile: true,
    write: false,
  });
  const packages = Object.keys(metafile?.inputs ?? {}).flatMap(
    (path) => path.match(/^.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? [],
  );
  const notices = [GENERATED, ...[...new Set(packages)].sort().map(licence)];
  return `/*! ${notices.join("\n\n---\n\n")} */\n${outputFiles?.[0]?.text}`;
}

function distribution() {
  return Object.entries({
    "voxmesh.js": bundle("src/voxmesh.ts"),
    "example.js": bundle("example/main.ts"),
    "example.css": bundle("example/example.css"),
    "index.html": `${readFileSync("example/index.html", "utf8")}<!-- ${GENERATED} -->\n`,
  });
}

const [mode, directory] = process.argv.slice(2);
if (mode === undefined) {
  mkdirSync("dist", { recursive: true });
  for (const [name, text] of distribution()) writeFileSync(`dist/${name}`, text);
} else if (mode === "--check") {
  for (const [name, text] of distribution()) {
    if (readFileSync(`dist/${name}`, "utf8") === text) continue;
    console.error(`dist/${name} is out of date. Type: npm --prefix pop-node/web run build`);
    process.exitCode = 1;
  }
} else if (mode === "--test-page" && directory) {
  // The page tests the committed voxmesh.js, not its sources.
  const alias = { voxmesh: "./dist/voxmesh.js" };
  const entryPoints = ["test/page/page.ts", "test/page/worklet.ts"];
  buildSync({ ...BROWSER, entryPoints, alias, outdir: directory });
  const page = '<!doctype html><title>Phones</title><script type="module" src="page.js"></script>';
  writeFileSync(`${directory}/index.html`, page);
} else if (mode === "--unit-tests") {
  const outfile = "node_modules/.cache/unit.cjs";
  buildSync({ entryPoints: ["test/unit.ts"], bundle: true, platform: "node", outfile });
} else {
  console.error("usage: node build.mjs [--check | --test-page DIRECTORY | --unit-tests]");
  process.exitCode = 2;
}
