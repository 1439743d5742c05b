// The consoles must name the same runbooks and quotas as the commands.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { exactSize, sizeLike } from "../console/format.js";
import { RUNBOOKS, splitAdvice } from "../console/runbooks.js";

const source = path => readFileSync(join(import.meta.dirname, "../../..", path), "utf8");

test("the console has the runbook of every finding that members report", () => {
  const [table] = source("health/src/runbooks.rs").split("pub mod sharded");
  const constants = Object.fromEntries([...table.matchAll(/const (\w+): &str = "(.+)";/g)].map(([, name, page]) => [name, page]));
  const rows = [...table.matchAll(/\("([a-z-]+)", "?([^")]+)"?\),/g)].map(([, id, page]) => [id, constants[page] ?? page]);
  const findings = ["alarms", "duties", "judge", "standby", "tenants"].map(name => source(`etcd-health/src/${name}.rs`)).join("");
  const reported = rows.filter(([id]) => id === "cannot-check" || findings.includes(`"${id}"`));
  assert.deepEqual(RUNBOOKS, Object.fromEntries(reported));
});

test("the runbook is separated from the advice", () => {
  const page = "docs/sharded/runbooks/store-down.md";
  assert.deepEqual(splitAdvice(`Start the store. Runbook: ${page}`), { text: "Start the store.", page });
  assert.deepEqual(splitAdvice("Start the store."), { text: "Start the store." });
});

test("a quota is shown in the unit in which it is exact", () => {
  const quotas = [100 * 2 ** 30, 1000 * 2 ** 30, 1.5 * 2 ** 30, 1181116006, 1e11, 1300, 2 ** 30 + 1, 0];
  assert.deepEqual(quotas.map(exactSize), ["100 GiB", "1000 GiB", "1.5 GiB", "1.1 GiB", "100 GB", "1.3 kB", "1073741825 B", "0 B"]);
  assert.deepEqual([2 ** 21, 2e6, 0].map((quota) => sizeLike(2e6, quota)), ["1.9 MiB", "2.0 MB", "2.0 MB"]);
});
