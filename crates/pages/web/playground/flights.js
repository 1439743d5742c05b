import { follow, set, svg } from "./common/dom.js";
import { termClass } from "./common/words.js";
import { carried, content, title } from "./describe.js";
import { along, moved, path, placeLabel } from "./layout.js";

/**
 * The messages on their way, drawn above the links.
 *
 * @import { Message, View } from "./core.js"
 * @typedef {Set<import("./lessons.js").Feature>} Features
 */

/** On the ring, messages are this much larger, and keep this far to the right of their link. */
const RING_SCALE = 1.4;
const RING_ASIDE = 13;
const LABEL_HEIGHT = 20;

/**
 * The label of a message. Heartbeats, and messages that only carry the commit index, are dots.
 *
 * @param {Message} message
 * @param {View} view
 * @param {Features} features
 */
function word(message, view, features) {
  if (message.kind.startsWith("append") && (!features.has("logs") || features.has("timers"))) return "";
  const entry = carried(message, view);
  // Where cells show only terms, a bare number is always a term, and an index has a “#”, as above the logs.
  if (entry && features.has("terms")) return `${entry.term} at #${entry.index}`;
  if (message.kind === "appended" && message.agrees) return `ack ${features.has("terms") ? "#" : ""}${new Map(message.fields).get("matchIndex")}`;
  if (entry) return entry.kind === "members" ? "config" : content(entry).slice(0, 7);
  if (message.kind === "append") return { entries: "entry", probe: "probe", commit: "" }[message.purpose ?? "commit"];
  const words = { "request-vote": "vote?", "request-pre-vote": "prevote?", "pre-vote": message.agrees ? "yes" : "no", "hand-over": "", heartbeat: "", "heartbeat-reply": "", other: "" };
  return message.kind in words ? words[/** @type {keyof typeof words} */ (message.kind)] : title(message).toLowerCase();
}

/** @param {Message} message @param {string} text its label @param {boolean} isRing */
function make(message, text, isRing) {
  const width = 14 + 6.6 * text.length;
  return svg("g", { class: `message ${termClass(message.term)}`, "data-hollow": message.agrees !== null, "data-refuses": message.agrees === false, "data-id": message.id, "data-width": width },
    svg("circle", { class: "touch", r: text ? 14 : 10 }),
    !!text && isRing && svg("path", { class: "tip", d: "M-1-4 14 0-1 4z" }),
    text ? svg("rect", { class: "body", x: -width / 2, y: -LABEL_HEIGHT / 2, width, height: LABEL_HEIGHT, rx: LABEL_HEIGHT / 2 }) : svg("circle", { class: "body", r: 4 }),
    text && svg("text", { y: 4 }, text),
    svg("title", {}, `${title(message)}. ${message.text}`));
}

/**
 * Puts a message's arrowhead on its edge, so that a paused run still shows directions.
 *
 * @param {SVGGElement} group
 * @param {import("./layout.js").Path} route
 * @returns {import("./layout.js").Box[] | undefined} the space that the label and the arrowhead take on the ring
 */
function aim(group, { from, to }) {
  const tip = group.querySelector(".tip");
  if (!tip) return undefined;
  const angle = Math.atan2(to.y - from.y, to.x - from.x);
  const edge = Math.min(Number(group.dataset.width) / 2, 13 / Math.abs(Math.sin(angle)));
  set(tip, "transform", `rotate(${(angle * 180 / Math.PI).toFixed(1)}) translate(${edge.toFixed(1)})`);
  const reach = RING_SCALE * (edge + 6);
  return [
    { x: 0, y: 0, width: RING_SCALE * Number(group.dataset.width), height: RING_SCALE * LABEL_HEIGHT },
    { x: reach * Math.cos(angle), y: reach * Math.sin(angle), width: RING_SCALE * 10, height: RING_SCALE * 10 },
  ];
}

/** @param {(message: Message, element: SVGGElement) => void} onpick */
export function createFlights(onpick) {
  const element = svg("svg", { class: "flights", "aria-hidden": "true" });
  /** @type {Map<string | number, SVGGElement>} */
  const known = new Map();
  const still = matchMedia("(prefers-reduced-motion: reduce)");

  /** @param {View} view @param {import("./layout.js").Layout} layout @param {Features} features */
  function update(view, layout, features) {
    const isRing = "points" in layout;
    // Dots come first, because they are often sent together with a labeled message, which should cover them.
    const messages = view.messages.toSorted((one, other) => Number(!word(other, view, features)) - Number(!word(one, view, features)));
    /** @type {import("./layout.js").Point[]} */
    const spoken = [];
    /** @type {import("./layout.js").Box[]} */
    const taken = [];
    // In another branch of the run, the same id may mean another message. The label also depends on the features.
    const key = (/** @type {Message} */ message) => `${view.run} ${message.id} ${message.sent} ${message.kind} ${word(message, view, features)}`;
    follow(element, known, messages, key, (message) => {
      const group = make(message, word(message, view, features), isRing);
      // The message flies on while the mouse button is down, so the release may happen elsewhere.
      group.addEventListener("pointerdown", (event) => {
        group.setPointerCapture(event.pointerId);
      });
      group.addEventListener("click", () => onpick(message, group));
      return group;
    }, (group, message) => {
      const flown = (view.now - message.sent) / Math.max(1, message.arrives - message.sent);
      const part = message.held || still.matches ? 0.5 : 0.16 + 0.68 * Math.max(0, Math.min(1, flown));
      const route = path(layout, message.from, message.to, isRing ? RING_ASIDE : 0);
      const outline = aim(group, route);
      const point = isRing && outline ? placeLabel(layout, route, part, outline, taken) : along(route, part);
      taken.push(...moved(outline ?? [], point));
      group.setAttribute("transform", `translate(${point.x.toFixed(1)} ${point.y.toFixed(1)}) scale(${isRing ? RING_SCALE : 1})`);
      set(group, "data-held", message.held);
      // Where messages crowd the margin, only the first one is drawn.
      const hasWords = group.querySelector("text") !== null;
      const isCrowded = hasWords && !isRing && spoken.some(({ x, y }) => Math.abs(x - point.x) < 40 && Math.abs(y - point.y) < 16);
      set(group, "data-crowded", isCrowded);
      if (hasWords && !isCrowded) spoken.push(point);
    });
  }

  return { element, update };
}
