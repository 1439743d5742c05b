import { el, say, set, svg } from "./common/dom.js";
import { termClass } from "./common/words.js";
import { clock } from "./format.js";

/**
 * Lines over time. A strip under them has the colour of the term, so that one sees which leader there was.
 *
 * @typedef {{ at: number, term?: number }} Moment `at` is in seconds since 1970
 */

const WIDTH = 320;
const HEIGHT = 96;
const TOP = 14;
const FLOOR = HEIGHT - 8;
/** A line is broken if two values are further apart, in seconds. */
const GAP = 35;
/** Seconds that a plot shows: more and more of them, until it is full. */
const SPANS = [60, 180, 600, 1800, 3600];

/** @param {Moment[]} moments */
function spanOf(moments) {
  const age = (moments.at(-1)?.at ?? 0) - (moments[0]?.at ?? 0);
  return SPANS.find((span) => age <= span) ?? SPANS[SPANS.length - 1];
}

/**
 * @param {{ label: string, format: (value: number) => string, least: number, cut?: boolean }} options `least` is the
 * smallest value for the upper edge. With `cut`, rare high values reach beyond it, so that the others can be read
 */
export function createPlot({ label, format, least, cut = false }) {
  const lines = [svg("path", { class: "line" }), svg("path", { class: "line second" })];
  const reigns = svg("g", { class: "reigns" });
  const needle = svg("path", { class: "needle" });
  const edge = el("span", { class: "edge" });
  const reading = el("output", { class: "reading" });
  const ticks = [0, 1, 2].map(() => el("span"));
  const drawing = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label, preserveAspectRatio: "none" },
    svg("path", { class: "grid", d: `M0 ${TOP}H${WIDTH}M0 ${(TOP + FLOOR) / 2}H${WIDTH}M0 ${FLOOR}H${WIDTH}` }), ...lines, reigns, needle);
  const element = el("div", { class: "drawing", onpointermove: (/** @type {PointerEvent} */ event) => {
    const box = drawing.getBoundingClientRect();
    pointed = spanOf(drawn.moments) * (1 - (event.clientX - box.left) / box.width);
    point();
  }, onpointerleave: () => {
    pointed = null;
    point();
  } }, drawing, edge, reading, el("div", { class: "axis" }, ...ticks));

  /** How many seconds ago the pointer is. @type {number | null} */
  let pointed = null;
  /** @type {{ moments: Moment[], series: (number | null)[][] }} */
  let drawn = { moments: [], series: [] };

  /** Shows the values at the pointer. */
  function point() {
    const now = drawn.moments.at(-1)?.at ?? 0;
    const place = pointed === null ? -1 : drawn.moments.findLastIndex((moment) => now - moment.at >= (pointed ?? 0));
    const values = drawn.series.map((values) => values[place] ?? null).filter((value) => value !== null);
    const ago = place < 0 ? 0 : Math.round(now - drawn.moments[place].at);
    say(reading, values.length ? `${timeAt(now - ago)}: ${values.map(format).join(", ")}` : "");
    set(needle, "d", values.length ? `M${(WIDTH * (1 - ago / spanOf(drawn.moments))).toFixed(1)} ${TOP}V${FLOOR}` : null);
  }

  /** @param {Moment[]} moments @param {(number | null)[][]} series */
  function draw(moments, series) {
    const now = moments.at(-1)?.at ?? 0;
    const span = spanOf(moments);
    const first = moments.findIndex((moment) => now - moment.at <= span);
    const shown = moments.slice(first);
    const values = series.flatMap((some) => some.slice(first).flatMap((value) => value ?? [])).sort((a, b) => a - b);
    const top = rounded(Math.max(least, values[Math.floor((values.length - 1) * (cut ? 0.9 : 1))] ?? 0));
    const x = (/** @type {number} */ at) => WIDTH - ((now - at) / span) * WIDTH;
    const y = (/** @type {number} */ value) => FLOOR - Math.min(1.04, value / top) * (FLOOR - TOP);
    lines.forEach((line, place) => set(line, "d", path(shown, (series[place] ?? []).slice(first), x, y)));
    say(edge, format(top));
    ticks.forEach((tick, place) => say(tick, now ? timeAt(now - span * (1 - place / 2)).slice(0, span < 600 ? 8 : 5) : ""));
    drawReigns(shown, x);
    drawn = { moments, series };
    point();
  }

  /** @param {Moment[]} shown @param {(at: number) => number} x */
  function drawReigns(shown, x) {
    /** @type {{ term: number, from: number, to: number }[]} */
    const found = [];
    for (const { at, term } of shown) {
      if (term === undefined) continue;
      const last = found.at(-1);
      if (last) last.to = at;
      if (last?.term !== term) found.push({ term, from: at, to: at });
    }
    while (reigns.children.length > found.length) reigns.lastElementChild?.remove();
    while (reigns.children.length < found.length) reigns.append(svg("rect", { y: HEIGHT - 4, height: 3 }));
    found.forEach(({ term, from, to }, place) => {
      const part = reigns.children[place];
      set(part, "class", term ? termClass(term) : "nobody");
      set(part, "x", x(from).toFixed(1));
      set(part, "width", Math.max(0, x(to) - x(from)).toFixed(1));
    });
  }

  return { element, draw };
}

/** @param {number} at */
const timeAt = (at) => clock(new Date(1000 * at));

/** A round number that is not smaller. @param {number} value */
function rounded(value) {
  const unit = 10 ** Math.floor(Math.log10(value) + 1e-9);
  return [1, 2, 5, 10].map((step) => step * unit).find((bound) => bound >= value * (1 - 1e-9)) ?? value;
}

/**
 * @param {Moment[]} moments
 * @param {(number | null)[]} values
 * @param {(at: number) => number} x
 * @param {(value: number) => number} y
 */
function path(moments, values, x, y) {
  let drawn = "";
  let isDown = false;
  values.forEach((value, place) => {
    if (value === null) {
      isDown = false;
      return;
    }
    const at = x(moments[place].at).toFixed(1);
    drawn += isDown && moments[place].at - moments[place - 1].at < GAP ? `L${at} ${y(value).toFixed(1)}` : `M${at} ${y(value).toFixed(1)}h.1`;
    isDown = true;
  });
  return drawn;
}
