// Bundles the pages into dist/: index.html, and files with hashes in their names, gzipped.
// Run by scripts/_web.  Style sheets lie beside what they style; all of them go into one file, tokens.css first.
import { createHash } from "node:crypto";
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { build, transformSync } from "esbuild";
import { gzip } from "libdeflate";

const here = dirname(fileURLToPath(import.meta.url));
const dist = join(here, "dist");
const TOKENS = "src/style/tokens.css";
const LIBRARIES = ["@xterm/xterm/css/xterm.css", "uplot/dist/uPlot.min.css"];

function bundleStyles() {
  const own = globSync("src/**/*.css", { cwd: here }).sort();
  const files = [
    TOKENS,
    ...own.filter((name) => name !== TOKENS),
    ...LIBRARIES.map((name) => join("node_modules", name)),
  ];
  const text = files.map((name) => readFileSync(join(here, name), "utf8")).join("\n");
  return Buffer.from(transformSync(text, { loader: "css", minify: true, target: "es2022" }).code);
}

/** esbuild makes a file for each set of pages that share a module: let all pages share the common ones. */
const shared = {
  name: "shared",
  setup({ onLoad }) {
    onLoad({ filter: /\/src\/(main|pages\/.+)\.tsx$/ }, ({ path }) => ({
      contents: `${readFileSync(path, "utf8")}\nimport ${JSON.stringify(join(here, "src/shared.ts"))};`,
      loader: "tsx",
    }));
  },
};

const bundled = await build({
  absWorkingDir: here,
  entryPoints: ["src/main.tsx"],
  bundle: true,
  splitting: true,
  plugins: [shared],
  minify: true,
  format: "esm",
  target: "es2022",
  jsx: "automatic",
  jsxImportSource: "preact",
  entryNames: "[name]-[hash]",
  chunkNames: "[name]-[hash]",
  outdir: dist,
  write: false,
  legalComments: "none",
  logLevel: "warning",
  metafile: true,
});
const styles = bundleStyles();
const files = new Map(bundled.outputFiles.map((file) => [basename(file.path), Buffer.from(file.contents)]));
const styleName = `main-${createHash("sha256").update(styles).digest("hex").slice(0, 8).toUpperCase()}.css`;
files.set(styleName, styles);

const scriptName = [...files.keys()].find((name) => /^main-.*\.js$/.test(name));
const page = readFileSync(join(here, "src/index.html"), "utf8")
  .replace("main.css", styleName)
  .replace("main.js", scriptName);
rmSync(dist, { recursive: true, force: true });
mkdirSync(dist);
writeFileSync(join(dist, "index.html"), page);
for (const [name, content] of files) writeFileSync(join(dist, `${name}.gz`), gzip(content, 12));
writeFileSync(join(dist, "licenses.txt"), licenses(bundled.metafile));

/** Return the licenses of all packages whose code is in the bundle. */
function licenses(metafile) {
  const used = Object.keys(metafile.inputs).map((name) => /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(name)?.[1]);
  const packages = [
    ...new Set([
      ...used,
      ...LIBRARIES.map((name) =>
        name
          .split("/")
          .slice(0, name[0] === "@" ? 2 : 1)
          .join("/"),
      ),
    ]),
  ];
  return packages
    .filter(Boolean)
    .sort()
    .map((name) => {
      const folder = join(here, "node_modules", name);
      const file = globSync("{LICENSE,LICENCE,license}*", { cwd: folder })[0];
      const { version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
      return `${name} ${version}\n\n${file ? readFileSync(join(folder, file), "utf8") : ""}`;
    })
    .join("\n\n");
}
