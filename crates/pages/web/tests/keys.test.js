// No key may look like another one, or fill the screen.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fromText, shown } from "../console/bytes.js";

test("what cannot be seen is spelled out", () => {
  const keys = ["admin", "admin ", "ad\u200bmin", "\u202enimda", "admin\u00a0", "admin\n", "admin\\x0a", "admin\u0085", "admin\u3164"];
  const texts = keys.map(key => shown(fromText(key)));
  assert.equal(new Set(texts).size, keys.length);
  for (const text of texts) assert.match(text, /^[!-~]+$/);
  assert.equal(shown(fromText("größe 键")), "größe 键");
});

test("a long key is shortened", () => {
  assert.match(shown("a".repeat(100000) + "end"), /^a{112}…a{29}end \(100,003 bytes\)$/);
});
