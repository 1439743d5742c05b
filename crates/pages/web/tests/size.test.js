// The page must stay small enough to open quickly from any web server.
import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { brotliCompressSync, gzipSync } from "node:zlib";

const files = ["playground", "common"]
  .flatMap(folder => readdirSync(join(import.meta.dirname, "..", folder), { recursive: true, withFileTypes: true }))
  .filter(entry => entry.isFile())
  .map(entry => ({ name: entry.name, bytes: readFileSync(join(entry.parentPath, entry.name)) }));

function kib(some, compress) {
  return Math.ceil(some.reduce((sum, file) => sum + compress(file.bytes).length, 0) / 1024);
}

test("the page and its modules have less than 1 MiB when they are compressed", t => {
  // The second module is loaded only when a rule is switched off.
  const usual = files.filter(file => file.name !== "broken.wasm");
  assert.equal(usual.length, files.length - 1);
  const [visit, all] = [kib(usual, gzipSync), kib(files, brotliCompressSync)];
  t.diagnostic(`a visit: ${visit} KiB with gzip; all files: ${kib(files, gzipSync)} KiB with gzip, ${all} KiB with Brotli`);
  assert.ok(visit < 1024 && all < 1024);
});
