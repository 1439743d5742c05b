// The page must stay small enough to open quickly from any web server.
import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { brotliCompressSync, gzipSync } from "node:zlib";

const files = ["playground", "common"]
  .flatMap(folder => readdirSync(join(import.meta.dirname, "..", folder), { recursive: true, withFileTypes: true }))
  .filter(entry => entry.isFile() && !entry.name.endsWith(".d.ts"))
  .map(entry => ({ name: entry.name, bytes: readFileSync(join(entry.parentPath, entry.name)) }));

function kib(some, compress) {
  return Math.ceil(some.reduce((sum, file) => sum + compress(file.bytes).length, 0) / 1024);
}

test("a first visit loads less than 800 KiB when it is compressed, and all files have less than 1,100 KiB", t => {
  // The second module is loaded only when a rule is switched off, and the excerpts only when code is shown.
  const usual = files.filter(file => !["broken.wasm", "source.json"].includes(file.name));
  assert.equal(usual.length, files.length - 2);
  const [visit, all] = [kib(usual, gzipSync), kib(files, brotliCompressSync)];
  t.diagnostic(`a visit: ${visit} KiB with gzip; all files: ${kib(files, gzipSync)} KiB with gzip, ${all} KiB with Brotli`);
  assert.ok(visit < 800 && all < 1100);
});
