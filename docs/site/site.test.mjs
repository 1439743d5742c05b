// Tests of the built site. `.ci/check manual` runs them; by hand: SITE=target/site node --test docs/site/site.test.mjs
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { env } from "node:process";
import { test } from "node:test";
import { createContext, runInContext } from "node:vm";
import { SEARCH_TERMS } from "./search-terms.mjs";

const docs = join(import.meta.dirname, "..");
const site = env.SITE ?? assert.fail("set SITE to the directory that docs/site/build wrote");

const read = (...path) => readFileSync(join(...path), "utf8");
const filesIn = (directory, extension) =>
  readdirSync(directory, { recursive: true }).filter(file => file.endsWith(extension));

/** Runs the site's own search library on the site's own index, with the options that the search box uses. */
function loadSearch() {
  const browser = createContext({ search: {} });
  runInContext("window = globalThis", browser);
  for (const name of ["elasticlunr", "searchindex"]) {
    const script = readdirSync(site).find(file => file.startsWith(name) && file.endsWith(".js"));
    assert.ok(script, `${site} has no ${name} script`);
    runInContext(read(site, script), browser);
  }
  const { index, search_options: options, doc_urls: urls } = browser.search;
  const loaded = browser.elasticlunr.Index.load(index);
  return term => loaded.search(term, options).map(result => urls[result.ref]);
}

const search = loadSearch();

for (const [term, expected] of Object.entries(SEARCH_TERMS)) {
  test(`a search for "${term}" finds its page among the first three results`, () => {
    // A result is a section, so one page can take several of the three places.
    const results = search(term).slice(0, 3);
    const pages = results.map(url => url.split("#")[0]);
    for (const alternatives of expected) {
      const found = alternatives.split("|").some(page => pages.includes(`docs/${page}.html`));
      assert.ok(found, `expected ${alternatives}, but the results are: ${results.join(", ") || "none"}`);
    }
  });
}

test("SUMMARY.md lists every page under docs/", () => {
  const summary = read(docs, "SUMMARY.md");
  const unlisted = filesIn(docs, ".md").filter(page => page !== "SUMMARY.md" && !summary.includes(`](${page})`));
  assert.deepEqual(unlisted, []);
});

test("no page loads anything from another site or offers to run code", () => {
  for (const page of filesIn(site, ".html").filter(file => !file.startsWith("rustdoc/"))) {
    const html = read(site, page);
    const external = html.match(/<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)="(?:https?:)?\/\/[^>]*>/);
    assert.equal(external?.[0], undefined, `${page} loads a file from another site`);
    assert.ok(!html.includes('<pre class="playground"'), `${page} has a Run button`);
  }
});

test("the build refuses to replace a directory that it did not write", context => {
  const directory = mkdtempSync(join(tmpdir(), "kontiki-site-"));
  context.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "notes.txt"), "keep");
  const build = spawnSync(join(docs, "site/build"), ["--only-manual", directory], { encoding: "utf8" });
  assert.equal(build.status, 1);
  assert.match(build.stderr, /is not an earlier build of the site/);
  assert.deepEqual(readdirSync(directory), ["notes.txt"]);
});
