import { createCard } from "./common/card.js";
import { el, follow, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { plain, runbookLine } from "./code.js";
import { clock, hex, whole } from "./format.js";
import { TENANT_ROWS, createNumbers } from "./numbers.js";
import { createPlots } from "./plots.js";
import { RUNBOOKS } from "./runbooks.js";
import { scopeNote } from "./scope.js";

/** The bar of a card shows so many of the newest log entries. */
const SHOWN_ENTRIES = 1000;

/**
 * The whole cluster: is it healthy, who leads, how far is everybody, how fast is it.
 *
 * @typedef {import("./cluster.js").Member} Member
 *
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
export function createOverview(context) {
  const { cluster, history, demo } = context;
  const findings = createFindings(context);
  const cards = el("div", { class: "cards" });
  /** @type {Map<string | number, Element>} */
  const known = new Map();
  /** @type {Map<string, (member: Member) => void>} */
  const updates = new Map();
  const numbers = createNumbers(cluster);
  const tenants = createNumbers(cluster, TENANT_ROWS, "Tenant statistics");
  const ofTenants = el("section", { "aria-labelledby": "tenants", hidden: true }, el("h2", { id: "tenants" }, "Tenants"), tenants.element);
  const plots = createPlots(history);
  const happenings = createHappenings(history);
  const level = el("p", { class: "muted" });
  const element = el("div", { class: "overview" },
    cards, scopeNote("The roles, the plots and the Members table describe"), findings.element,
    el("section", { "aria-labelledby": "speed" }, el("h2", { id: "speed" }, "Throughput and latency", el("span", { class: "muted period" }, "up to the last hour")), plots.element),
    el("section", { "aria-labelledby": "numbers" }, el("h2", { id: "numbers" }, "Members"), numbers.element, level),
    ofTenants,
    el("section", { "aria-labelledby": "happened" }, el("h2", { id: "happened" }, "Events"), happenings.element));

  /** @param {Member} member */
  function make(member) {
    const card = createCard({ onselect: () => { location.hash = `#/member/${member.id}`; } });
    const deeds = demo?.buttons(member.name);
    updates.set(member.id, (next) => {
      card.update(content(next, cluster, demo?.seat(next.name)));
      deeds?.update();
    });
    return el("div", { class: "place" }, card.element, deeds?.element);
  }

  async function update() {
    await demo?.look();
    findings.update();
    set(element, "data-empty", !cluster.members().length);
    follow(cards, known, cluster.members(), (member) => member.id, make, (_, member) => updates.get(member.id)?.(member));
    numbers.update();
    say(level, context.report()?.featureLevel ?? "");
    if (cluster.members().some((member) => member.figures?.tenants)) set(ofTenants, "hidden", false);
    if (!ofTenants.hidden) tenants.update();
    plots.update();
    happenings.update();
  }

  return { element, title: "Overview", update };
}

/** True if another member is connected to it, so that it runs. @param {Member} member @param {import("./cluster.js").Cluster} cluster */
const isConnected = (member, cluster) => cluster.members().some((other) => other.figures?.peers.get(hex(member.id))?.connected);

/**
 * What the card of a member says.
 *
 * @param {Member} member
 * @param {import("./cluster.js").Cluster} cluster
 * @param {import("./demo.js").Seat} [seat]
 * @returns {import("./common/card.js").CardContent}
 */
export function content(member, cluster, seat) {
  const { status } = member;
  const name = member.name || "Not started";
  const halted = seat && (seat.paused || !seat.process);
  if (!status || halted) {
    // If none answers, it may be this browser that is cut off.
    const isMissed = cluster.members().some((other) => other.status) && (member.wasReached || (member.trouble && !isConnected(member, cluster)));
    const role = seat?.paused ? "paused" : seat || isMissed ? "down" : "unknown";
    const behind = role === "unknown" ? cluster.behind(member) : null;
    const note = role === "paused" ? "Process is paused" : role === "down" ? "Not responding"
      : !member.trouble ? "Waiting for a response"
      : behind === null ? "Unreachable from this browser" : `According to the leader: ${behind ? `${whole(behind)} entries behind` : "up to date"}`;
    return { name, role, note };
  }
  const front = cluster.leader()?.status?.index ?? 0;
  const behind = cluster.behind(member) ?? 0;
  // The members do not respond at the same moment, so one that keeps up may be behind by what was written meanwhile.
  const { writes = 0, seconds = 1 } = cluster.leader()?.figures?.recent ?? {};
  const keepsUp = behind <= Math.max(10, writes / seconds);
  const start = Math.max(0, front - SHOWN_ENTRIES);
  const part = (/** @type {number} */ index) => Math.max(0, index - start);
  const leads = cluster.leader()?.id === member.id;
  const isDeposed = status.leader === status.id && !leads;
  const lost = status.leader === "0" || isDeposed ? "Cannot reach the leader" : cluster.knownOf(member.id)?.active === false ? "Not responding to the leader" : "";
  const own = status.errors.map((error) => error.kind === "other" && error.warning).find(Boolean) || undefined;
  const warning = seat?.cut ? "Disconnected from its peers" : lost || own;
  return {
    name,
    role: leads ? "leader" : member.learner ? "learner" : /candidate/.test(member.raft?.role ?? "") ? /** @type {"candidate"} */ (member.raft?.role) : "follower",
    term: status.term,
    warning,
    note: leads ? `${whole(status.index)} entries committed` : keepsUp ? "Up to date" : `${whole(behind)} entries behind`,
    progress: { last: part(status.index), commit: part(status.index), applied: part(status.applied), of: part(Math.max(front, status.index)) },
  };
}

/**
 * What else the members have found, and what to do about it.
 *
 * @param {import("./main.js").Context} context
 */
function createFindings({ cluster, report, writes }) {
  const [heading, list] = [el("h2", { id: "why" }), el("ul", { class: "findings" })];
  const element = el("section", { class: "why-not", "aria-labelledby": "why", hidden: true }, heading, list);
  const disarm = el("button", { type: "button", class: "button", onclick: async () => {
    await cluster.ask("/v3/maintenance/alarm", { action: "GET" }).then(({ alarms = [] }) =>
      Promise.all(alarms.map((/** @type {any} */ alarm) =>
        cluster.ask("/v3/maintenance/alarm", { action: "DEACTIVATE", memberID: alarm.memberID, alarm: alarm.alarm }))));
  } }, "Disarm alarms");
  /** @type {Map<string | number, Element>} */
  const known = new Map();
  /** With a capital letter, unless it begins with the name of a member. @param {string} text */
  const sentence = (text) => {
    const isName = cluster.members().some((member) => member.name && text.startsWith(`${member.name} `));
    return isName ? text : text[0].toUpperCase() + text.slice(1);
  };

  function update() {
    const findings = report()?.findings ?? [];
    set(element, "hidden", !findings.length);
    say(heading, report()?.state === "healthy" ? "Notes" : "Details");
    follow(list, known, findings, (finding) => finding.what + finding.advice, (finding) => el("li", { "data-weight": finding.weight },
      icon(finding.weight === "problem" ? "warning" : "help"),
      el("div", {}, el("p", { class: "what" }, `${sentence(finding.what)}.`),
        el("p", { class: "muted" }, "Action: ", ...plain(finding.advice), "."),
        runbookLine(RUNBOOKS[finding.id]))));
    if (writes && findings.some((finding) => finding.id.startsWith("alarm-"))) element.append(disarm);
    else disarm.remove();
  }

  return { element, update };
}

/** @param {import("./history.js").History} history */
function createHappenings(history) {
  const list = el("ol", { class: "happenings" });
  const nothing = el("p", { class: "muted" }, "No events since this page was opened.");
  /** @type {Map<string | number, Element>} */
  const known = new Map();
  const element = el("div", {}, nothing, list);
  let number = 0;
  /** @type {WeakMap<object, number>} */
  const numbers = new WeakMap();

  /** @param {object} happening */
  function id(happening) {
    if (!numbers.has(happening)) numbers.set(happening, ++number);
    return numbers.get(happening) ?? 0;
  }

  function update() {
    set(nothing, "hidden", history.happenings.length > 0);
    follow(list, known, history.happenings, id, (happening) =>
      el("li", { "data-bad": happening.bad }, el("time", {}, clock(happening.at)), el("span", {}, happening.text)));
  }

  return { element, update };
}
