import { el, say, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { notify } from "./common/notice.js";
import { openPopover } from "./common/popover.js";
import { fromText, shown, toAddress, toBase64, toText } from "./bytes.js";

/**
 * Changes of keys, if the operator allows them. Each is made only if nobody else has changed the key meanwhile.
 *
 * @typedef {import("./bytes.js").Bytes} Bytes
 * @typedef {import("./cluster.js").Cluster} Cluster
 */

/**
 * @param {Cluster} cluster
 * @param {Bytes} key
 * @param {number} revision at which the key was last written, or 0 if it does not exist
 * @param {object} operation
 */
async function change(cluster, key, revision, operation) {
  const compare = [{ key: toBase64(key), target: "MOD", result: "EQUAL", mod_revision: String(revision) }];
  const answer = await cluster.ask("/v3/kv/txn", { compare, success: [operation] }, 10000);
  if (!answer.succeeded) throw new Error(revision ? "the key was modified by another client" : "the key already exists");
}

/**
 * Buttons under a value.
 *
 * @param {Cluster} cluster
 * @param {Bytes} key
 * @param {() => void} ondone
 */
export function createEditor(cluster, key, ondone) {
  /** @type {import("./versions.js").Version | null} */
  let version = null;
  const text = el("textarea", { class: "field", "aria-label": "New value", rows: 8, spellcheck: "false" });
  const form = el("form", { hidden: true, onsubmit: save }, text,
    el("div", { class: "row" }, el("button", { class: "button main" }, "Save"), el("button", { type: "button", class: "button", onclick: () => open(false) }, "Cancel")));
  const edit = el("button", { type: "button", class: "button", onclick: () => open(true) }, icon("pencil"), "Edit");
  const remove = el("button", { type: "button", class: "button danger", onclick: () =>
    confirmed(remove, `Delete ${shown(key)}?`, "Delete", () => run({ request_delete_range: { key: toBase64(key) } }, "deleted")) }, "Delete");
  const buttons = el("div", { class: "row" }, edit, remove);
  const element = el("div", { class: "editor" }, buttons, form);
  let revision = 0;

  /** @param {boolean} isOpen */
  function open(isOpen) {
    set(form, "hidden", !isOpen);
    set(buttons, "hidden", isOpen);
    if (!isOpen || !version) return;
    revision = version.revision;
    text.value = toText(version.value) ?? "";
    text.focus();
  }

  /** @param {object} operation @param {string} done */
  async function run(operation, done) {
    try {
      await change(cluster, key, revision || (version?.revision ?? 0), operation);
      notify(`${shown(key)} was ${done}.`);
      open(false);
    } catch (error) {
      notify(`${shown(key)} was not ${done}: ${/** @type {Error} */ (error).message}.`, { bad: true });
    }
    revision = 0;
    ondone();
  }

  /** @param {Event} event */
  function save(event) {
    event.preventDefault();
    run({ request_put: { key: toBase64(key), value: toBase64(fromText(text.value)), ignore_lease: true } }, "written");
  }

  /** @param {import("./versions.js").Version | null} next null if there is nothing to change */
  function show(next) {
    version = next;
    set(element, "hidden", !next && form.hidden);
    set(edit, "hidden", !next || toText(next.value) === null);
  }

  return { element, show };
}

/**
 * Asks before something is done that cannot be taken back.
 *
 * @param {Element} anchor
 * @param {string} question
 * @param {string} answer
 * @param {() => void} run
 */
export function confirmed(anchor, question, answer, run) {
  const popover = openPopover(anchor, [el("p", {}, question), el("div", { class: "row" },
    el("button", { type: "button", class: "button danger", onclick: () => { popover.close(); run(); } }, answer),
    el("button", { type: "button", class: "button", onclick: () => popover.close() }, "Cancel"))], { label: question, kind: "question" });
}

/**
 * @param {Element} anchor
 * @param {Cluster} cluster
 * @param {Bytes} prefix
 */
export function openNewKey(anchor, cluster, prefix) {
  const name = el("input", { class: "field", id: "new-key", value: toText(prefix) ?? "", required: true, spellcheck: "false", autocapitalize: "none" });
  const text = el("textarea", { class: "field", id: "new-value", rows: 4, spellcheck: "false" });
  const problem = el("p", { class: "problem", role: "alert" });
  const form = el("form", { class: "new-key", onsubmit: async (/** @type {Event} */ event) => {
    event.preventDefault();
    const key = fromText(name.value);
    try {
      await change(cluster, key, 0, { request_put: { key: toBase64(key), value: toBase64(fromText(text.value)) } });
      popover.close();
      location.hash = `#/keys/!${toAddress(key)}`;
    } catch (error) {
      say(problem, `Cannot create the key: ${/** @type {Error} */ (error).message}.`);
    }
  } }, el("label", { for: "new-key" }, "Key"), name, el("label", { for: "new-value" }, "Value"), text, problem, el("button", { class: "button main" }, "Create"));
  const popover = openPopover(anchor, [form], { label: "New key" });
}
