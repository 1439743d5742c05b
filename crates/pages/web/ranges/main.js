import { el, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { notify } from "./common/notice.js";
import { themeButton } from "./common/theme.js";
import { count } from "./common/words.js";
import { createBackups } from "./backups.js";
import { createDemo, keyOfDemo } from "./demo.js";
import { createDuties } from "./duties.js";
import { clock } from "./format.js";
import { createLoad } from "./load.js";
import { createLocks } from "./locks.js";
import { createMap } from "./map.js";
import { redraw } from "./parts.js";
import { createPlots } from "./plots.js";
import { firstAlive, getState, postChange, sentence } from "./requests.js";
import { plain, runbookLine } from "./code.js";
import { splitAdvice } from "./runbooks.js";
import { createStores } from "./stores.js";
import { createTable } from "./table.js";
import { createVerdict, unknown } from "./verdict.js";

/** @typedef {import("./requests.js").State} State */

/** Milliseconds between a response and the next request. */
const PAUSE = 1000;

/** @type {import("./requests.js").Page} */
const page = {
  query: { search: "", store: null, page: 0, sort: "keys" },
  show(change) {
    Object.assign(page.query, change);
    return refresh();
  },
  async change(change, done) {
    await postChange(change);
    notify(done);
    refresh();
  },
};

let balancing = true;
const summary = el("p", { class: "muted space" });
const level = el("p", { class: "muted" });
const findings = el("ul", { class: "findings" });
const balance = el("button", { type: "button", class: "button", hidden: true, onclick: () => {
  page.change({ action: "balance", on: !balancing }, balancing ? "Balancing is off." : "Balancing is on.")
    .catch((error) => notify(sentence(error), { bad: true }));
} });
const verdict = createVerdict();
const key = keyOfDemo();
const demo = key ? createDemo(key) : null;
const [stores, ...others] = [createStores(page, demo), createMap(page), createPlots(), createTable(page), createBackups(), createDuties(), createLoad(), createLocks()];
const overview = el("div", { class: "overview", "data-empty": true },
  el("div", { class: "row" }, summary, balance), stores.element, level, findings, ...others.map((part) => part.element));

/** The last state, and when it came. @type {{ state: State, at: Date } | null} */
let last = null;

/** @param {State} state */
function update(state) {
  last = { state, at: new Date() };
  const up = state.stores.filter((store) => store.up).length;
  const moving = state.moving ? `, ${state.moving.toLocaleString("en")} moving` : "";
  const placement = state.placement.leader ? ` Placement leader: store ${state.placement.leader}.` : "";
  balancing = state.balancing;
  set(overview, "data-empty", false);
  set(overview, "data-old", false);
  verdict.show(state.verdict);
  say(summary, `${up} of ${count(state.stores.length, "store")} up, ${count(state.range_count, "range")}${moving}.${placement} ${state.survival?.text ?? ""}`.trim());
  say(level, state.feature_level?.text ?? "");
  say(balance, balancing ? "Stop balancing" : "Start balancing");
  balance.hidden = false;
  redraw(findings, state.findings, () => state.findings.map((finding) => {
    const { text, page: runbook } = splitAdvice(finding.advice);
    return el("li", { "data-weight": finding.problem ? "problem" : "note" }, icon(finding.problem ? "warning" : "circle"),
      el("div", {}, el("p", { class: "what" }, finding.what), el("p", { class: "muted" }, ...plain(text)), runbookLine(runbook)));
  }));
  for (const part of [stores, ...others]) part.update(state);
}

let round = 0;
let timer = 0;

/** Asks now, and then again and again. Only the newest response counts. */
async function refresh() {
  clearTimeout(timer);
  const mine = ++round;
  try {
    // The demo passes the second attempt to another store.
    const asked = getState(page.query).catch((error) => (demo ? getState(page.query) : Promise.reject(error)));
    const [state] = await Promise.all([asked, demo?.look()]);
    if (mine !== round) return;
    page.query.page = state.table.page;
    update(state);
  } catch (error) {
    if (mine !== round) return;
    set(overview, "data-old", true);
    redraw(findings, [], () => []);
    verdict.show(unknown(`${sentence(error)} Start the stores, or check the network between this browser and the cluster.`));
    if (last) {
      say(summary, `Last updated at ${clock(last.at)}. This page may be out of date.`);
      stores.update(last.state, true);
    }
    const elsewhere = last?.state.stores.filter((store) => store.id !== last?.state.answered_by) ?? [];
    const other = demo ? null : await firstAlive(elsewhere);
    if (other) location.assign(`${other.client_url}/ui/#moved`);
  }
  timer = setTimeout(refresh, document.hidden ? 4 * PAUSE : PAUSE);
}

document.getElementById("tools")?.append(themeButton());
document.getElementById("view")?.replaceChildren(overview);
document.addEventListener("visibilitychange", () => { if (!document.hidden) refresh(); });
verdict.entitle("Kontiki ranges");
if (location.hash === "#moved") {
  notify("The previous store stopped responding, so the console switched to this store.");
  history.replaceState(null, "", "./");
}
refresh();
