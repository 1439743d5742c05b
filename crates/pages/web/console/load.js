import { el, say } from "./common/dom.js";
import { ApiError, get } from "./api.js";
import { fromBase64, shown } from "./bytes.js";
import { rate, size } from "./format.js";

/**
 * The busiest clients and key prefixes, as `kontiki top` shows them.
 *
 * @typedef {{ tenant: string | null, requests: number, bytes: number }} Counted
 * @typedef {Counted & { user: string | null, certificate: string | null, address: string | null }} Client
 * @typedef {Counted & { prefix: string }} Prefix
 * @typedef {{ seconds: number, clients: Client[], prefixes: Prefix[] }} Sample
 * @typedef {{ names: string[], requests: number, bytes: number }} Row with rates per second
 */

const SECONDS = 2;
const ROWS = 15;

/**
 * Adds up what the members have counted.
 *
 * @template {Counted} T
 * @param {Sample[]} samples
 * @param {(sample: Sample) => T[]} part
 * @param {(counted: T) => (string | null)[]} namesOf
 * @returns {Row[]}
 */
export function sum(samples, part, namesOf) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  for (const sample of samples) {
    for (const counted of part(sample)) {
      const names = [counted.tenant, ...namesOf(counted)];
      const key = JSON.stringify(names);
      const row = rows.get(key) ?? { names: names.map((name) => name ?? "–"), requests: 0, bytes: 0 };
      row.requests += counted.requests / sample.seconds;
      row.bytes += counted.bytes / sample.seconds;
      rows.set(key, row);
    }
  }
  return [...rows.values()];
}

/** @param {string} title @param {string[]} columns */
function createTable(title, columns) {
  const body = el("tbody");
  const head = el("tr", {}, ...["Tenant", ...columns, "Requests/s", "Bytes/s"].map((column) => el("th", { scope: "col" }, column)));
  const table = el("div", { class: "scrolls surface", tabindex: 0, role: "region", "aria-label": title },
    el("table", { class: "tenants load" }, el("thead", {}, head), body));
  return {
    element: el("section", {}, el("h2", {}, title), table),
    /** @param {Row[]} rows @param {"requests" | "bytes"} order */
    show(rows, order) {
      const top = rows.sort((one, other) => other[order] - one[order]).slice(0, ROWS);
      body.replaceChildren(...top.map((row) =>
        el("tr", {}, ...[...row.names, rate(row.requests), size(row.bytes)].map((text) => el("td", {}, text)))));
    },
  };
}

/**
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
export function createLoad({ cluster }) {
  /** @type {Sample[]} */
  let samples = [];
  let isLoading = false;
  const summary = el("p", { class: "muted", role: "status" }, "Counting requests …");
  const order = el("select", { class: "field", "aria-label": "Rank by", onchange: draw },
    el("option", { value: "requests" }, "Rank by requests"), el("option", { value: "bytes" }, "Rank by bytes"));
  const clients = createTable("Clients", ["User", "Certificate", "Address"]);
  const prefixes = createTable("Key prefixes", ["Prefix"]);
  const element = el("div", { class: "tenants-view" }, el("h1", {}, "Load"), summary, order, clients.element, prefixes.element);

  function draw() {
    const by = order.value === "bytes" ? "bytes" : "requests";
    clients.show(sum(samples, (sample) => sample.clients, (client) => [client.user, client.certificate, client.address]), by);
    prefixes.show(sum(samples, (sample) => sample.prefixes, ({ prefix }) => [shown(fromBase64(prefix))]), by);
  }

  async function update() {
    const members = cluster.members();
    // A member answers this request only for its own page, or for `kontiki console`.
    const asked = members.filter((member) => member.status && (cluster.settings.relay || member.address === ""));
    if (isLoading || !members.length) return;
    isLoading = true;
    const answers = await Promise.allSettled(asked.map((member) =>
      get(member.address ?? "", `/debug/top?seconds=${SECONDS}`, 1000 * SECONDS + 5000)));
    isLoading = false;
    samples = answers.flatMap((answer) => (answer.status === "fulfilled" ? [answer.value] : []));
    const error = answers.find((answer) => answer.status === "rejected")?.reason;
    const problem = error instanceof ApiError && error.kind === "denied" ? "This page requires the root role."
      : error ? `Error: ${error.message}.`
      : asked.length < members.length && !cluster.settings.relay ? "To see all members, run kontiki console or kontiki top." : "";
    say(summary, `Requests in ${SECONDS} seconds on ${samples.length} of ${members.length} members, without watches and lease keep-alives. ${problem}`);
    draw();
  }

  return { element, title: "Load", update };
}
