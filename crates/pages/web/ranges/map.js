/**
 * The key space: one cell for each range, in the order of the keys and in the colour of its load or its leader. All cells of a
 * colour are one path, so the number of elements does not grow with the ranges.
 */
import { el, say, set, svg } from "./common/dom.js";
import { whole } from "./format.js";
import { badge, colour, redraw } from "./parts.js";

/** @typedef {import("./requests.js").State} State */

/** The cells become smaller until the map has about this height, or they have the smallest size. */
const HEIGHT = 200;
const [LARGEST, SMALLEST] = [44, 3];

/** Ranges are not hot below so many requests per second, however idle the others are. */
const HOT_MIN = 50;
const HEATS = [0, 1, 2, 3, 4];

/** @param {number} ranges @param {number} width */
function layout(ranges, width) {
  const height = Math.max(SMALLEST, Math.min(LARGEST, Math.floor(Math.sqrt((width * HEIGHT) / ranges))));
  const columns = Math.max(1, Math.min(ranges, Math.floor(width / height)));
  return { columns, rows: Math.ceil(ranges / columns), width: width / columns, height, gap: height > 16 ? 2 : height > 6 ? 1 : 0 };
}

/** @param {import("./requests.js").Page} page */
export function createMap(page) {
  /** @type {State | null} */
  let state = null;
  let cell = layout(1, 1);
  const by = el("select", { class: "field", "aria-label": "Color the key space", onchange: () => draw() },
    el("option", { value: "load" }, "by load"), el("option", { value: "leader" }, "by leader"));
  const hottest = el("button", { type: "button", class: "button", hidden: true, onclick: async () => {
    await page.show({ search: "", store: null, sort: "load", page: 0 });
    document.getElementById(`range-${state?.table.ranges[0]?.id}`)?.focus();
  } });
  const hint = "Each cell is a range, in key order. Select a cell to see that range in the table.";
  const [caption, legend] = [el("p", { class: "muted small space" }, hint), el("div", { class: "row small" })];
  const drawing = svg("svg", {
    role: "img",
    "aria-label": "Ranges in key order. The table below shows the same information.",
    onclick: async (/** @type {MouseEvent} */ event) => {
      const place = placeOf(event);
      if (!state || place === null) return;
      const id = state.map.ids[place];
      await page.show({ search: "", store: null, sort: "keys", page: Math.floor(place / state.table.page_size) });
      document.getElementById(`range-${id}`)?.focus();
    },
    onpointermove: (/** @type {PointerEvent} */ event) => {
      const place = placeOf(event);
      if (!state || place === null) return say(caption, hint);
      const leader = state.map.leaders[place];
      say(caption, `Range ${state.map.ids[place]}, ${leader ? `leader on store ${leader}` : "no leader"}, ${whole(state.map.loads[place])} requests/s`);
    },
    onpointerleave: () => say(caption, hint),
  });
  const frame = el("div", {}, drawing);

  /** @param {MouseEvent} event */
  function placeOf(event) {
    const box = drawing.getBoundingClientRect();
    const column = Math.min(cell.columns - 1, Math.floor((event.clientX - box.left) / cell.width));
    const place = Math.floor((event.clientY - box.top) / cell.height) * cell.columns + column;
    return state && place >= 0 && place < state.map.ids.length ? place : null;
  }

  function draw() {
    if (!state || !frame.clientWidth) return;
    const { ids, leaders, loads } = state.map;
    const most = loads.reduce((a, b) => Math.max(a, b), 0);
    const top = Math.max(HOT_MIN, most);
    const heat = (/** @type {number} */ load) => Math.ceil((4 * load) / top);
    const kindOf = (/** @type {number} */ place) => (by.value === "load" && leaders[place] ? `heat-${heat(loads[place])}` : colour(leaders[place]));
    set(hottest, "hidden", !most);
    say(hottest, `Busiest: range ${ids[loads.indexOf(most)]}, ${whole(most)} requests/s`);
    cell = layout(Math.max(1, ids.length), frame.clientWidth);
    const { columns, width, height, gap } = cell;
    set(drawing, "height", cell.rows * height);
    redraw(drawing, [state.map, cell, by.value], () => {
      /** @type {Map<string, string>} */
      const paths = new Map();
      const labels = [];
      for (const place of ids.keys()) {
        const kind = kindOf(place);
        const [x, y] = [(place % columns) * width, Math.floor(place / columns) * height];
        const side = (width - gap + 0.2).toFixed(1); // rounding must leave no seams
        paths.set(kind, `${paths.get(kind) ?? ""}M${x.toFixed(1)} ${y}h${side}v${height - gap}h-${side}z`);
        if (height === LARGEST) labels.push(svg("text", { class: kind, x: x + (width - gap) / 2, y: y + height / 2 }, String(ids[place])));
      }
      // The outlines of the cells that matter most are drawn last.
      return [...[...paths].sort(([a], [b]) => a.localeCompare(b)).map(([kind, d]) => svg("path", { class: kind, d })), ...labels];
    });
    const present = [...new Set(leaders)].sort((a, b) => a - b);
    const steps = HEATS.map((step) => (step ? `up to ${whole((top * step) / 4)}/s` : "idle"));
    redraw(legend, [present, by.value, steps], () => [
      ...(by.value === "load" ? steps.map((text, step) => el("span", { class: `badge heat-${step}` }, text)) : []),
      ...present.filter((id) => !id || by.value === "leader").map((id) => badge(id, id ? `Store ${id}` : "No leader")),
    ]);
  }

  new ResizeObserver(() => requestAnimationFrame(draw)).observe(frame);
  return {
    element: el("section", {}, el("div", { class: "row filters" }, el("h2", { class: "space" }, "Key space"), hottest, by),
      el("div", { class: "surface map" }, frame, el("div", { class: "row" }, caption, legend))),
    /** @param {State} next */
    update(next) {
      state = next;
      draw();
    },
  };
}
