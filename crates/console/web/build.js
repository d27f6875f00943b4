// Builds the pages into the dist of the crate that embeds them. With --check, only compares them
// with the files there. With --tests, builds the tests into .built.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { build } from "esbuild";

const DIST = "../dist";
const SQL_DIST = "../../sql-console/dist";

/** Where a built file belongs. */
function pathOf(name) {
  return `${name.startsWith("sql") ? SQL_DIST : DIST}/${name}`;
}

/** The licences of bundled libraries, as comments. Equal terms stand once, after their copyrights. */
function licences(names) {
  const copyrights = new Map();
  for (const name of names) {
    const text = readFileSync(`node_modules/${name}/LICENSE`, "utf8").trim();
    const start = Math.max(text.indexOf("Permission is hereby granted"), 0);
    const terms = text.slice(start).replaceAll(/\s+/g, " ");
    copyrights.set(terms, `${copyrights.get(terms) ?? ""}${name}\n${text.slice(0, start)}`);
  }
  return [...copyrights].map(([terms, holders]) => `/*! ${holders}${terms}\n*/\n`).join("");
}

/** The packages that have code in a built file. */
function libraries({ inputs }) {
  const used = Object.keys(inputs).filter((path) => inputs[path].bytesInOutput > 0);
  const names = used.flatMap((path) => /node_modules\/((@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? []);
  return [...new Set(names)].sort();
}

async function pages() {
  const { outputFiles, metafile } = await build({
    entryPoints: {
      console: "src/console/main.tsx",
      playground: "src/playground/main.tsx",
      ui: "src/ui/main.tsx",
      style: "src/style.css",
      sql: "src/sql/main.tsx",
      "sql-style": "src/sql/sql.css",
    },
    outdir: DIST,
    bundle: true,
    minify: true,
    loader: { ".trace": "text" },
    format: "esm",
    target: ["chrome123", "firefox124", "safari17.5"],
    write: false,
    metafile: true,
  });
  const files = new Map();
  for (const { path, text } of outputFiles) {
    const name = basename(path);
    files.set(pathOf(name), licences(libraries(metafile.outputs[`${DIST}/${name}`])) + text);
  }
  for (const name of readdirSync("public")) {
    files.set(pathOf(name), readFileSync(`public/${name}`, "utf8"));
  }
  return files.set(`${SQL_DIST}/icon.svg`, files.get(pathOf("icon.svg")));
}

if (process.argv.includes("--tests")) {
  await build({
    entryPoints: ["tests/*.test.ts", "tests/screenshots.ts"],
    outdir: ".built",
    bundle: true,
    packages: "external",
    platform: "node",
    format: "esm",
  });
} else if (process.argv.includes("--check")) {
  const files = await pages();
  const paths = [DIST, SQL_DIST].flatMap((dist) => readdirSync(dist).map((it) => `${dist}/${it}`));
  const present = new Map(paths.map((it) => [it, readFileSync(it, "utf8")]));
  const names = new Set([...files.keys(), ...present.keys()]);
  const outdated = [...names].filter((name) => files.get(name) !== present.get(name));
  if (outdated.length > 0) {
    console.error(`${outdated.join(", ")} differ from the sources: run cargo xtask web build`);
    process.exitCode = 1;
  }
} else {
  for (const [path, text] of await pages()) {
    writeFileSync(path, text);
  }
}
