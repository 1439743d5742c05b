import { set, svg } from "./common/dom.js";
import { shape } from "./common/icons.js";
import { termClass } from "./common/words.js";
import { label, saying } from "./describe.js";
import { along, path } from "./layout.js";

/**
 * The messages on their way, drawn above the cards.
 *
 * @typedef {import("./core.js").Message} Message
 */

/** How a kind of message looks: its shape, and whether it is drawn hollow. */
const LOOKS = /** @type {const} */ ({
  "request-pre-vote": { form: "disc", icon: "help", hollow: true },
  "pre-vote": { form: "disc", icon: "check", hollow: true },
  "request-vote": { form: "disc", icon: "help", hollow: false },
  vote: { form: "disc", icon: "check", hollow: false },
  append: { form: "box", icon: null, hollow: false },
  appended: { form: "disc", icon: "check", hollow: true },
  heartbeat: { form: "dot", icon: null, hollow: false },
  "heartbeat-reply": { form: "dot", icon: null, hollow: true },
  snapshot: { form: "box", icon: "disk", hollow: true },
  "hand-over": { form: "disc", icon: "crown", hollow: true },
  forward: { form: "disc", icon: "pencil", hollow: true },
  other: { form: "dot", icon: null, hollow: true },
});

/** @param {Message} message */
function make(message) {
  const look = LOOKS[message.kind] ?? LOOKS.other;
  const refuses = message.agrees === false;
  // An append without entries only tells how far the leader has committed, or asks what the other has.
  const empty = message.purpose === "commit" || message.purpose === "probe";
  const glyph = message.purpose === "commit" ? "check" : look.icon;
  const group = svg("g", { class: `message ${look.form} ${termClass(message.term)}`, "data-hollow": look.hollow || refuses || empty });
  group.append(svg("circle", { class: "touch", r: 20 }));
  if (look.form === "box") {
    group.append(svg("rect", { class: "body", x: -11, y: -9, width: 22, height: 18, rx: 4 }));
    if (!glyph) group.append(svg("text", { y: 4 }, empty ? "?" : String(message.term)));
  } else {
    group.append(svg("circle", { class: "body", r: look.form === "dot" ? 3.5 : 10 }));
  }
  if (glyph) {
    const drawing = svg("path", { transform: "translate(-8 -8) scale(0.8)" });
    shape(drawing, refuses && glyph === "check" ? "close" : glyph);
    group.append(drawing);
  }
  if (look.form !== "dot") group.append(svg("text", { class: "saying", y: 23 }, label(message)));
  group.append(svg("title", {}, `${saying(message)}. ${message.text}`));
  return group;
}

/** @param {(message: Message, element: SVGGElement) => void} onpick */
export function createFlights(onpick) {
  const element = svg("svg", { class: "flights", "aria-hidden": "true" });
  /** @type {Map<number, SVGGElement>} */
  const known = new Map();
  const still = matchMedia("(prefers-reduced-motion: reduce)");

  /**
   * @param {import("./core.js").View} view
   * @param {import("./layout.js").Layout} layout
   */
  function update(view, layout) {
    const seen = new Set();
    const spoken = new Set();
    for (const message of view.messages) {
      if (!layout.centres[message.from - 1] || !layout.centres[message.to - 1]) continue;
      seen.add(message.id);
      let group = known.get(message.id);
      if (!group) {
        group = make(message);
        const { id } = message;
        const made = group;
        group.addEventListener("click", () => onpick({ ...message, id }, made));
        known.set(id, group);
        // Heartbeats are often sent together with something larger, which covers them.
        if (group.classList.contains("dot")) element.prepend(group);
        else element.append(group);
      }
      const flown = (view.now - message.sent) / Math.max(1, message.arrives - message.sent);
      const part = message.held || still.matches ? 0.5 : Math.max(0, Math.min(1, flown));
      const point = along(path(layout, message.from - 1, message.to - 1, 7), part);
      group.setAttribute("transform", `translate(${point.x.toFixed(1)} ${point.y.toFixed(1)})`);
      set(group, "data-held", message.held);
      // Where messages follow each other closely, only the first one has words.
      const pair = `${message.from}-${message.to}`;
      set(group, "data-quiet", spoken.has(pair));
      if (!group.classList.contains("dot")) spoken.add(pair);
    }
    for (const [id, group] of known) {
      if (!seen.has(id)) {
        group.remove();
        known.delete(id);
      }
    }
  }

  /** After a jump in time the same id may mean another message. */
  function clear() {
    element.replaceChildren();
    known.clear();
  }

  return { element, update, clear };
}
