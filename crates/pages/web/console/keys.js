import { el, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { count } from "./common/words.js";
import { user } from "./api.js";
import { countKeys, covers, folderOf, list, readable } from "./browse.js";
import { fromAddress, fromText, prefixEnd, shown, toAddress, toText } from "./bytes.js";
import { createChanges } from "./changes.js";
import { openNewKey } from "./edit.js";
import { whole } from "./format.js";
import { createKey } from "./key.js";
import { scopeNote } from "./scope.js";

/**
 * The keys as folders, and beside them the chosen one. The address is `#/keys/PREFIX!KEY`.
 *
 * @typedef {import("./bytes.js").Bytes} Bytes
 */

/** @param {Bytes} prefix @param {Bytes} [key] */
export const addressOf = (prefix, key) => `#/keys/${toAddress(prefix)}${key === undefined ? "" : `!${toAddress(key)}`}`;

/** What an address means. @param {string} argument */
function parse(argument) {
  const [first, second] = argument.split("!");
  const key = second === undefined ? null : fromAddress(second);
  return { key, prefix: first || key === null ? fromAddress(first) : folderOf(key) };
}

/**
 * @param {import("./main.js").Context} context
 * @param {string} argument
 * @returns {import("./main.js").View}
 */
export function createKeys(context, argument) {
  const { cluster, writes } = context;
  const { prefix } = parse(argument);
  let flat = false;
  /** @type {Bytes | null} */
  let next = null;
  let pages = 0;
  /** @type {ReturnType<typeof createKey> | null} */
  let pane = null;
  let scrolled = 0;

  const field = el("input", { class: "field", type: "search", value: toText(prefix) ?? shown(prefix, Infinity), spellcheck: "false", autocapitalize: "none", placeholder: "Key prefix …", "aria-label": "Key prefix" });
  const total = el("p", { class: "muted small", role: "status" });
  const entries = el("ul", { class: "entries" });
  const more = el("button", { type: "button", class: "button", hidden: true, onclick: () => load() }, "Show more");
  const changes = createChanges(cluster, prefix);
  const fresh = el("button", { type: "button", class: "button", onclick: () => openNewKey(fresh, cluster, prefix) }, icon("plus"), "New key");
  const folders = el("input", { type: "checkbox", checked: true, onchange: () => {
    flat = !folders.checked;
    restart();
  } });
  const place = el("div", { class: "pane" });
  const element = el("div", { class: "keys-view" },
    el("div", { class: "list" },
      el("h1", {}, "Keys"),
      scopeNote("This page shows"),
      el("form", { class: "row", onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        location.hash = addressOf(fromText(field.value));
      } }, field, el("button", { class: "button" }, "Show")),
      createPath(prefix),
      el("div", { class: "row" }, total, el("span", { class: "space" }), el("label", { class: "row small" }, folders, "Group by prefix"),
        changes.button, writes && fresh),
      changes.element, entries, more),
    place);

  async function load() {
    set(more, "disabled", true);
    try {
      if (next === null && !(await mayList())) return;
      const page = await list(cluster, prefix, { from: next, flat });
      if (next === null) {
        say(total, count(page.count, "key"));
        entries.replaceChildren();
      }
      entries.append(...page.entries.map((entry) => line(cluster, prefix, entry)));
      next = page.next;
      pages++;
      set(more, "hidden", next === null);
      mark();
    } catch (error) {
      say(total, `Cannot list the keys: ${/** @type {Error} */ (error).message}.`);
    } finally {
      set(more, "disabled", false);
    }
  }

  /** True if the user may read all these keys. If not, the list has what may be read of them. */
  async function mayList() {
    const name = user();
    const ranges = name ? await readable(cluster, name) : [];
    if (!name || covers(ranges, prefix)) return true;
    const shownRanges = ranges.filter((range) => range.key.startsWith(prefix));
    say(total, shownRanges.length ? `${name} has permission to read only these keys:` : `${name} does not have permission to read these keys.`);
    entries.replaceChildren(...shownRanges.map(({ key, end }) => {
      if (!end || end === prefixEnd(key)) return line(cluster, "", { folder: !!end, key });
      return el("li", {}, el("span", { class: "entry" }, `${shown(key)} up to ${end === "\0" ? "the last key" : shown(end)}`));
    }));
    return false;
  }

  function restart() {
    next = null;
    pages = 0;
    load();
  }

  /** Marks the chosen key in the list. */
  function mark() {
    for (const link of entries.querySelectorAll("a")) set(link, "aria-current", link.hash === location.hash && "true");
  }

  /** Shows a key beside the list, or instead of it in a narrow window. @param {string} to */
  function go(to) {
    const { key, prefix: other } = parse(to);
    if (other !== prefix) return false;
    if (!pane) scrolled = scrollY;
    pane = key === null ? null : createKey(context, key);
    set(element, "data-key", !!pane);
    place.replaceChildren(...(pane ? [el("p", { class: "back" }, el("a", { href: addressOf(prefix) }, "Back to the key list")), pane.element] : []));
    view.title = key === null ? `Keys ${shown(prefix)}` : shown(key);
    mark();
    if (innerWidth < 900) scrollTo(0, pane ? 0 : scrolled);
    return true;
  }

  /** @type {import("./main.js").View} */
  const view = { element, title: "Keys", go, update: () => pane?.update(), close: () => changes.close() };
  // Whoever has gone on in the list should not lose the place.
  changes.onchange = () => pages === 1 && restart();
  go(argument);
  load();
  return view;
}

/** The folders above. @param {Bytes} prefix */
function createPath(prefix) {
  const parts = prefix.match(/^\/?[^/]*\/|[^/]*\//g) ?? [];
  if (!parts.length) return null;
  let path = "";
  const links = parts.map((part) => {
    path += part;
    return el("li", {}, el("a", { href: addressOf(path), "aria-current": path === prefix && "page" }, shown(part)));
  });
  return el("nav", { "aria-label": "Parent prefixes" }, el("ol", { class: "path" }, el("li", {}, el("a", { href: addressOf("") }, "All keys")), ...links));
}

/**
 * @param {import("./cluster.js").Cluster} cluster
 * @param {Bytes} prefix
 * @param {import("./browse.js").Entry} entry
 */
function line(cluster, prefix, { folder, key, revision }) {
  const name = shown(key.slice(prefix.length)) || shown(key);
  const number = el("span", { class: "muted small" }, revision && !folder ? `revision ${whole(revision)}` : "");
  if (folder) countKeys(cluster, key).then((keys) => say(number, count(keys, "key")), () => {});
  return el("li", {}, el("a", { class: "entry", href: folder ? addressOf(key) : addressOf(prefix, key), "data-folder": folder },
    el("span", { class: "name" }, name), number, folder && icon("right")));
}
