import react from "@vitejs/plugin-react";
import { readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { defineConfig, type Plugin } from "vite";

const outDir = "dist/page";

/** Writes a compressed copy of each file, so that the server compresses nothing. */
const compress: Plugin = {
  name: "compress",
  writeBundle(_, files) {
    for (const name of Object.keys(files)) writeFileSync(`${outDir}/${name}.gz`, gzipSync(readFileSync(`${outDir}/${name}`), { level: 9 }));
  },
};

export default defineConfig({
  plugins: [react(), compress],
  // The content security policy allows no data URLs.
  build: { outDir, assetsInlineLimit: 0, chunkSizeWarningLimit: 800, license: { fileName: "licenses.md" } },
});
