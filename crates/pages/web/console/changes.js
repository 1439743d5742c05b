import { el, say, set } from "./common/dom.js";
import { watch } from "./api.js";
import { prefixEnd, shown, toBase64, toText } from "./bytes.js";
import { clock } from "./format.js";

/** Shows what happens to the keys with a prefix, as it happens. */

const LINES_MAX = 100;
/** The list of keys is loaded again at most so often. */
const CALM = 1000;

/**
 * @param {import("./cluster.js").Cluster} cluster
 * @param {import("./bytes.js").Bytes} prefix
 */
export function createChanges(cluster, prefix) {
  /** @type {AbortController | null} */
  let running = null;
  let waits = 0;
  const lines = el("ol", { class: "changes" });
  const state = el("p", { class: "muted small", role: "status" });
  const button = el("button", { type: "button", class: "button", "aria-pressed": "false", onclick: () => (running ? stop() : start()) }, "Watch");
  const element = el("div", { class: "watching" }, state, lines);
  const changes = { element, button, close: stop, onchange: () => {} };

  async function start() {
    const own = new AbortController();
    running = own;
    set(button, "aria-pressed", "true");
    say(state, "Waiting for changes …");
    try {
      const creation = { key: toBase64(prefix || "\0"), range_end: toBase64(prefixEnd(prefix)) };
      await watch(cluster.addresses()[0], creation, own.signal, ({ changes: news }) => {
        news.forEach(add);
        if (news.length) renew();
      });
    } catch (error) {
      if (own.signal.aborted) return;
      stop();
      say(state, `The watch stopped: ${/** @type {Error} */ (error).message}.`);
    }
  }

  function stop() {
    running?.abort();
    running = null;
    clearTimeout(waits);
    waits = 0;
    set(button, "aria-pressed", "false");
    say(state, "");
  }

  function renew() {
    waits ||= setTimeout(() => {
      waits = 0;
      changes.onchange();
    }, CALM);
  }

  /** @param {import("./api.js").Change} change */
  function add({ key, value, deleted, revision }) {
    say(state, "");
    const text = deleted ? "" : (toText(value) ?? `${value.length} bytes`).slice(0, 200);
    lines.prepend(el("li", {},
      el("time", {}, clock(new Date())), el("b", {}, deleted ? "deleted" : "written"), el("span", { class: "name", title: `revision ${revision}` }, shown(key)),
      el("span", { class: "muted" }, text)));
    while (lines.children.length > LINES_MAX) lines.lastElementChild?.remove();
  }

  return changes;
}
