import { el } from "./common/dom.js";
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

export const SECONDS = 2;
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
  const head = el("tr", {}, ...[...columns, "Requests/s", "Bytes/s"].map((column) => el("th", { scope: "col" }, column)));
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

/** The choice of the ranking, and the two tables. @param {"Tenant" | "Keyspace"} owner the title of their first column */
export function createBusiest(owner) {
  /** @type {Sample[]} */
  let samples = [];
  const order = el("select", { class: "field", "aria-label": "Rank by", onchange: draw },
    el("option", { value: "requests" }, "Rank by requests"), el("option", { value: "bytes" }, "Rank by bytes"));
  const clients = createTable("Clients", [owner, "User", "Certificate", "Address"]);
  const prefixes = createTable("Key prefixes", [owner, "Prefix"]);

  function draw() {
    const by = order.value === "bytes" ? "bytes" : "requests";
    clients.show(sum(samples, (sample) => sample.clients, (client) => [client.user, client.certificate, client.address]), by);
    prefixes.show(sum(samples, (sample) => sample.prefixes, ({ prefix }) => [prefix ? shown(fromBase64(prefix)) : "(all keys)"]), by);
  }

  return {
    elements: [order, clients.element, prefixes.element],
    /** @param {Sample[]} latest */
    show(latest) {
      samples = latest;
      draw();
    },
  };
}
