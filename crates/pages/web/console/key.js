import { el, follow, say, set } from "./common/dom.js";
import { shown, toText } from "./bytes.js";
import { createEditor } from "./edit.js";
import { hex, whole } from "./format.js";
import { createValue, hasControls } from "./value.js";
import { earlier, everything, get } from "./versions.js";

/**
 * One key: its value, and its history as far as that is not compacted.
 *
 * @typedef {import("./versions.js").Version} Version
 * @typedef {import("./bytes.js").Bytes} Bytes
 */

const PAGE = 10;

/**
 * @param {import("./main.js").Context} context
 * @param {Bytes} key
 */
export function createKey({ cluster, writes }, key) {
  const facts = el("p", { class: "muted small" });
  const value = createValue();
  const old = el("p", { class: "old", role: "status" });
  const list = el("ol", { class: "versions" });
  const more = el("button", { type: "button", class: "button", onclick: () => load() }, "Show earlier versions");
  const all = el("button", { type: "button", class: "button", onclick: search, title: "This makes the member scan its entire revision history" }, "");
  const end = el("p", { class: "muted small" });
  const editor = writes ? createEditor(cluster, key, () => look()) : null;
  // Hidden until the key has been read: before, nobody knows whether it is empty.
  const content = el("div", { class: "known", hidden: true }, old, value.element, editor?.element,
    el("h3", {}, "History"), list, el("div", { class: "row" }, more, all, end));
  const element = el("article", {}, el("h2", { class: "key-name" }, shown(key, 20000)), facts, content);
  /** The newest first. @type {Version[]} */
  let versions = [];
  /** The one that is shown; null for the newest. @type {Version | null} */
  let chosen = null;
  let isLooking = false;
  /** @type {Map<string | number, Element>} */
  const known = new Map();

  /** Reads the key again; what is new comes to the history. */
  async function look() {
    if (isLooking) return;
    isLooking = true;
    try {
      const now = await get(cluster, key);
      if (!now && versions[0] && !versions[0].deleted) versions.unshift({ ...versions[0], deleted: true, value: "", revision: versions[0].revision + 0.5 });
      else if (now && !versions.length) {
        versions = [now];
        await load();
      } else if (now && now.revision > versions[0].revision) {
        const { versions: between } = await earlier(cluster, key, now, PAGE);
        versions = [now, ...between.filter((one) => one.revision > versions[0].revision), ...versions];
      }
      draw();
    } catch (error) {
      say(facts, `Cannot read the key: ${/** @type {Error} */ (error).message}.`);
    }
    isLooking = false;
  }

  async function load() {
    const last = versions[versions.length - 1];
    if (!last) return;
    const found = await earlier(cluster, key, last, PAGE);
    versions.push(...found.versions);
    if (found.compacted) say(end, "Earlier versions have been compacted.");
    draw();
  }

  async function search() {
    set(all, "disabled", true);
    try {
      const found = await everything(cluster, key);
      versions = found.versions;
      say(end, !versions.length && found.from <= 1 ? "This key has never existed." : found.from > 1 ? `History before revision ${whole(found.from)} has been compacted.` : "This is the complete history.");
      set(all, "hidden", true);
      draw();
    } catch (error) {
      say(end, `Cannot read the history: ${/** @type {Error} */ (error).message}.`);
    }
    set(all, "disabled", false);
  }

  function draw() {
    set(content, "hidden", false);
    const [newest] = versions;
    const version = chosen ?? newest;
    const exists = newest && !newest.deleted;
    say(facts, !version ? "This key does not exist." : describe(version));
    set(value.element, "hidden", !version || version.deleted);
    if (version) value.update(version.value);
    say(old, chosen ? "This is an earlier version." : newest?.deleted ? "This key has been deleted." : "");
    editor?.show(exists && !chosen ? newest : null);
    const last = versions[versions.length - 1];
    set(more, "hidden", !last || last.version <= 1 || !!end.textContent);
    say(all, `Search before revision ${whole(last?.revision ?? 0)}`);
    // A key that does not exist now may have existed before.
    if (!last) say(all, "Search for earlier versions");
    set(all, "hidden", all.hidden && !!end.textContent || !!last && last.version > 1 || !!end.textContent);
    follow(list, known, versions, (one) => one.revision, (one) => {
      const button = el("button", { type: "button", onclick: () => {
        chosen = one === versions[0] ? null : one;
        draw();
      } });
      return el("li", {}, button);
    }, (line, one) => {
      const button = /** @type {Element} */ (line.firstElementChild);
      set(button, "aria-pressed", one === version ? "true" : "false");
      const before = versions[versions.indexOf(one) + 1];
      const id = `${before?.revision}`;
      if (button.getAttribute("data-before") === id) return;
      set(button, "data-before", id);
      button.replaceChildren(el("span", { class: "muted" }, Number.isInteger(one.revision) ? whole(one.revision) : "now"), summary(one, before));
    });
  }

  look();
  return { element, update: look };
}

/** @param {Version} version */
function describe({ revision, created, version, lease, deleted }) {
  if (deleted) return `Deleted at revision ${whole(revision)}`;
  const leased = lease === "0" ? "" : ` · lease ${hex(lease)}`;
  return `Written at revision ${whole(revision)} · version ${whole(version)} · created at revision ${whole(created)}${leased}`;
}

/** Letters that are shown around a change. */
const AROUND = 24;

/**
 * A version in one line, with what is new in it marked.
 *
 * @param {Version} version
 * @param {Version | undefined} before
 */
function summary(version, before) {
  if (version.deleted) return el("i", {}, "deleted");
  const text = toText(version.value);
  if (text === null || hasControls(text)) return el("span", {}, `${version.value.length} bytes`);
  const earlierText = before && !before.deleted ? toText(before.value) : null;
  if (earlierText === null) return el("span", { class: "text" }, text.slice(0, 200));
  let from = 0;
  while (from < text.length && text[from] === earlierText[from]) from++;
  let to = 0;
  while (to < Math.min(text.length, earlierText.length) - from && text.at(-1 - to) === earlierText.at(-1 - to)) to++;
  const begin = Math.max(0, from - AROUND);
  return el("span", { class: "text" }, begin ? "…" : "", text.slice(begin, from),
    el("mark", {}, text.slice(from, text.length - to).slice(0, 200)), text.slice(text.length - to).slice(0, AROUND));
}
