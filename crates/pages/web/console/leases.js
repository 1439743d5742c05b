import { el, follow, say, set } from "./common/dom.js";
import { notify } from "./common/notice.js";
import { count } from "./common/words.js";
import { confirmed } from "./edit.js";
import { fromBase64, shown, toAddress } from "./bytes.js";
import { hex, span, whole } from "./format.js";
import { scopeNote } from "./scope.js";

/**
 * The leases of the cluster, with the time that they have left.
 *
 * @typedef {{ id: string, ttl: number, granted: number, keys: string[], at: number }} Lease
 */

const PAGE = 25;
/** Keys that are shown for each lease. */
const KEYS_MAX = 5;
/** The remaining times are asked for again after so many seconds; meanwhile they are counted down here. */
const REFRESH = 5;

/**
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
export function createLeases({ cluster, writes }) {
  const summary = el("p", { class: "muted" }, "Loading …");
  const list = el("ul", { class: "leases surface" });
  const more = el("button", { type: "button", class: "button", onclick: () => {
    limit += PAGE;
    load();
  } }, "Show more");
  const element = el("div", { class: "leases-view" }, el("h1", {}, "Leases"), scopeNote("This page shows"), summary, list, more);
  let limit = PAGE;
  let loaded = 0;
  let isLoading = false;
  /** @type {Lease[]} */
  let leases = [];
  /** @type {Map<string | number, Element>} */
  const known = new Map();

  async function load() {
    if (isLoading) return;
    isLoading = true;
    loaded = performance.now();
    try {
      const { leases: all = [] } = await cluster.ask("/v3/lease/leases");
      leases = await Promise.all(all.slice(0, limit).map((/** @type {{ ID: string }} */ { ID }) => look(ID)));
      leases = leases.filter((lease) => lease.ttl >= 0);
      say(summary, all.length ? `${count(all.length, "lease")}. When a lease expires, its keys are deleted.` : "There are no leases.");
      set(more, "hidden", all.length <= limit);
      set(list, "hidden", !all.length);
    } catch (error) {
      say(summary, `Cannot list the leases: ${/** @type {Error} */ (error).message}.`);
      set(more, "hidden", true);
      set(list, "hidden", true);
    }
    isLoading = false;
    draw();
  }

  /** @param {string} id @returns {Promise<Lease>} */
  async function look(id) {
    const answer = await cluster.ask("/v3/lease/timetolive", { ID: id, keys: true });
    const keys = (answer.keys ?? []).map(fromBase64);
    return { id, ttl: Number(answer.TTL ?? 0), granted: Number(answer.grantedTTL ?? 0), keys, at: performance.now() };
  }

  /** @param {string} id */
  async function revoke(id) {
    await cluster.ask("/v3/lease/revoke", { ID: id }).catch((error) => notify(`${error.message}.`, { bad: true }));
    load();
  }

  /** @param {string} id */
  function revoker(id) {
    const button = el("button", { type: "button", class: "button danger", onclick: () =>
      confirmed(button, `Revoke lease ${hex(id)} and delete its keys?`, "Revoke", () => revoke(id)) }, "Revoke");
    return button;
  }

  function draw() {
    follow(list, known, leases, (lease) => lease.id, (lease) => {
      const links = lease.keys.slice(0, KEYS_MAX).map((key) => el("a", { href: `#/keys/!${toAddress(key)}` }, shown(key)));
      const rest = lease.keys.length - links.length;
      return el("li", {},
        el("div", { class: "held" }, ...links, !links.length && el("span", { class: "muted" }, "No keys"), rest > 0 && `and ${whole(rest)} more`),
        el("div", { class: "left" }, el("span"), el("span", { class: "meter", "aria-hidden": "true" }, el("span"))),
        el("code", { class: "muted", title: "Lease ID" }, hex(lease.id)),
        writes && revoker(lease.id));
    }, (row, lease) => {
      const left = Math.max(0, lease.ttl - (performance.now() - lease.at) / 1000);
      const [text, meter] = row.children[1].children;
      say(text, `${span(Math.round(left))} left of ${span(lease.granted)}`);
      /** @type {HTMLElement} */ (meter.firstElementChild).style.width = `${(100 * left) / lease.granted}%`;
    });
  }

  const timer = setInterval(() => (performance.now() - loaded > REFRESH * 1000 ? load() : draw()), 1000);
  load();
  return { element, title: "Leases", close: () => clearInterval(timer) };
}
