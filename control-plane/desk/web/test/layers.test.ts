// Checks the folders of src/ from their imports, those of types included.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";

const ROOT = "control-plane/desk/web/src";
const MAIN = "main.tsx";
/** From the lowest to the highest. */
const LAYERS = ["platform", "records", "features", "admin.tsx", MAIN];

/** Returns the modules under a folder. Declarations are generated, and import nothing. */
function modulesIn(folder: string): string[] {
  return readdirSync(`${ROOT}/${folder}`, { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name);
    if (entry.isDirectory()) return modulesIn(path);
    return /(?<!\.d)\.[jt]sx?$/.test(path) ? path : [];
  });
}

function importsOf(from: string) {
  const source = readFileSync(`${ROOT}/${from}`, "utf8");
  return [...source.matchAll(/\b(?:from |import |import\()"(\.[^"]*)"/g)].flatMap(([, name]) => {
    const base = posix.join(posix.dirname(from), name ?? "");
    if (existsSync(`${ROOT}/${base}.d.ts`)) return [];
    const to = [".ts", ".tsx", "/index.ts", "/index.tsx"]
      .map((ending) => base + ending)
      .find((path) => modules.includes(path));
    assert.ok(to, `${from} imports ${name}, which is not in ${ROOT}`);
    return { from, to };
  });
}

const modules = modulesIn(".");
const imports = modules.flatMap(importsOf);
const layerOf = (path: string) => LAYERS.indexOf(path.split("/")[0] ?? "");
/** A record or a feature includes its subfolders. */
const folderOf = (path: string) => posix.dirname(path).split("/").slice(0, 2).join("/");

test("each module is in a layer, and each record and feature has a folder", () => {
  const isAstray = (path: string) => layerOf(path) < 0 || /^(records|features)\/[^/]+$/.test(path);
  assert.deepEqual(modules.filter(isAstray), []);
});

test("no layer imports a higher one", () => {
  const upwards = imports.filter(({ from, to }) => layerOf(from) < layerOf(to));
  assert.deepEqual(upwards, []);
});

test("no folders import each other, directly or through others", () => {
  const done = new Set<string>();
  const visit = (folder: string, trail: string[]) => {
    assert.ok(!trail.includes(folder), [...trail, folder].join(" imports "));
    if (done.has(folder)) return;
    for (const { from, to } of imports)
      if (folderOf(from) === folder && folderOf(to) !== folder)
        visit(folderOf(to), [...trail, folder]);
    done.add(folder);
  };
  for (const path of modules) visit(folderOf(path), []);
});

test("main.tsx alone lists the features, and lists them all", () => {
  for (const list of modules.filter((path) => /^(features|records)\/.*\/routes\.ts$/.test(path))) {
    const importers = imports.filter(({ to }) => to === list).map(({ from }) => from);
    assert.deepEqual(importers, [MAIN], list);
  }
});
