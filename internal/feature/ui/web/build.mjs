// Bundles src into ../dist, which the Go package embeds. The same source makes the same bytes.
import { build } from "esbuild";
import { createHash } from "node:crypto";
import { copyFile, mkdir, readdir, readFile, writeFile } from "node:fs/promises";

await mkdir("../dist", { recursive: true });
await build({
  entryPoints: { app: "src/main.tsx", style: "src/style.css" },
  outdir: "../dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  jsx: "automatic",
  jsxImportSource: "preact",
  charset: "utf8",
  footer: { js: `/* Preact\n${await readFile("node_modules/preact/LICENSE", "utf8")}*/` },
  logLevel: "warning",
});
for (const f of ["index.html", "icon.svg"]) await copyFile("src/" + f, "../dist/" + f);

// internal/feature/ui/dist_test.go compares this with the source, so that nobody forgets to run 'make ui'.
const sum = createHash("sha256");
for (const f of ["build.mjs", "package-lock.json", ...(await readdir("src")).sort().map(f => "src/" + f)]) {
  const b = await readFile(f);
  sum.update(`${f} ${b.length}\n`).update(b);
}
await writeFile("../dist/source.sum", sum.digest("hex") + "\n");
