import { el, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { notify } from "./common/notice.js";
import { themeButton } from "./common/theme.js";
import { count } from "./common/words.js";
import { createLocks } from "./locks.js";
import { createMap } from "./map.js";
import { redraw } from "./parts.js";
import { getState, postChange, sentence } from "./requests.js";
import { createStores } from "./stores.js";
import { createTable } from "./table.js";

/** @typedef {import("./requests.js").State} State */

/** Milliseconds between a response and the next request. */
const PAUSE = 2000;

/** @type {import("./requests.js").Page} */
const page = {
  query: { search: "", store: null, page: 0 },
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
const title = el("h1", {}, "Asking the store…");
const summary = el("p", { class: "muted" });
const findings = el("ul", { class: "findings" });
const balance = el("button", { type: "button", class: "button", hidden: true, onclick: () => {
  page.change({ action: "balance", on: !balancing }, balancing ? "Balancing is off." : "Balancing is on.")
    .catch((error) => notify(sentence(error), { bad: true }));
} });
const action = el("p", { class: "action" });
const verdict = el("section", { class: "verdict" }, el("div", { class: "row" }, el("div", { class: "space" }, title, action, summary), balance), findings);
const parts = [createStores(page), createMap(page), createTable(page), createLocks()];
const overview = el("div", { class: "overview", "data-empty": true }, verdict, ...parts.map((part) => part.element));

/** @type {State["stores"]} */
let elsewhere = [];

/**
 * @param {string} state healthy, degraded, down or unknown
 * @param {string} consequence
 * @param {string} advice commands are between backticks
 */
function show(state, consequence, advice) {
  set(verdict, "data-state", state);
  say(title, consequence);
  document.title = `${state} · Kontiki`;
  action.replaceChildren(...advice.split("`").map((text, place) => (place % 2 ? el("code", {}, text) : text)));
}

/** @param {State} state */
function update(state) {
  elsewhere = state.stores.filter((store) => store.up && store.id !== state.answered_by && /^https?:\/\//.test(store.client_url));
  const up = state.stores.filter((store) => store.up).length;
  const moving = state.moving ? `, ${state.moving.toLocaleString("en")} moving` : "";
  const placement = state.placement.leader ? ` Store ${state.placement.leader} leads placement.` : "";
  balancing = state.balancing;
  set(overview, "data-empty", false);
  set(overview, "data-old", false);
  show(state.verdict.state, state.healthy ? "The cluster is healthy" : state.verdict.consequence, state.verdict.action);
  say(summary, `${up} of ${count(state.stores.length, "store")} up, ${count(state.range_count, "range")}${moving}.${placement}`);
  say(balance, balancing ? "Stop balancing" : "Start balancing");
  balance.hidden = false;
  redraw(findings, state.findings, () => state.findings.map((finding) =>
    el("li", { "data-weight": finding.problem ? "problem" : "note" }, icon(finding.problem ? "warning" : "circle"),
      el("div", {}, el("p", { class: "what" }, finding.what), el("p", { class: "muted" },
        ...finding.advice.split("`").map((text, place) => (place % 2 ? el("code", {}, text) : text)))))));
  for (const part of parts) part.update(state);
}

let round = 0;
let timer = 0;

/** Asks now, and then again and again while the page is visible. Only the newest response counts. */
async function refresh() {
  clearTimeout(timer);
  const mine = ++round;
  try {
    const state = await getState(page.query);
    if (mine !== round) return;
    page.query.page = state.table.page;
    update(state);
  } catch (error) {
    if (mine !== round) return;
    set(overview, "data-old", true);
    const others = elsewhere.length ? "This store does not answer. Open the page of another one:" : "";
    show("unknown", "The state of the cluster is not known", others);
    action.append(...elsewhere.flatMap(({ id, client_url }) => [" ", el("a", { href: `${client_url}/ui/` }, `store ${id}`)]));
    redraw(findings, [], () => []);
    say(summary, `${sentence(error)} The page keeps asking.`);
  }
  if (!document.hidden) timer = setTimeout(refresh, PAUSE);
}

document.getElementById("tools")?.append(themeButton());
document.getElementById("view")?.replaceChildren(overview);
document.addEventListener("visibilitychange", () => { if (!document.hidden) refresh(); });
refresh();
