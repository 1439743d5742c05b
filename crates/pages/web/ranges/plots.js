/** Load and size of the cluster in the last hour. */
import { el, say } from "./common/dom.js";
import { rate, size } from "./format.js";
import { createPlot } from "./plot.js";
import { getHistory } from "./requests.js";

const KEPT = 3600;

export function createPlots() {
  /** @type {{ at: number, requests: number | null, bytes: number | null }[]} */
  const points = [];
  const plots = /** @type {const} */ ([["Requests per second", "requests", rate, 10], ["Data size, all replicas", "bytes", size, 1000]])
    .map(([label, name, format, least]) => ({ label, name, format, figure: el("p", { class: "figure" }), plot: createPlot({ label, format, least }) }));

  async function recall() {
    const [now, samples] = [Date.now() / 1000, await getHistory().catch(() => [])];
    points.unshift(...samples.map(([age, sample]) => ({ at: now - age - 1, ...sample })));
    draw();
  }

  function draw() {
    for (const { name, format, figure, plot } of plots) {
      const last = points.at(-1)?.[name] ?? null;
      say(figure, last === null ? "–" : format(last));
      plot.draw(points, [points.map((point) => point[name])]);
    }
  }

  return {
    element: el("section", {}, el("h2", {}, "Load", el("span", { class: "period muted" }, "up to the last hour")), el("div", { class: "plots" },
      ...plots.map(({ label, figure, plot }) => el("figure", { class: "plot surface" }, el("figcaption", {}, el("h3", {}, label), figure), plot.element)))),
    /** @param {import("./requests.js").State} state */
    update(state) {
      if (!points.length) recall();
      const at = Date.now() / 1000;
      // The figures come from placement, so without it they are old.
      const sum = (/** @type {"bytes" | "requests_per_second"} */ name) =>
        (state.placement.leader ? state.stores.reduce((all, store) => all + (store.up ? store[name] : 0), 0) : null);
      points.push({ at, requests: sum("requests_per_second"), bytes: sum("bytes") });
      points.splice(0, points.findIndex((point) => at - point.at <= KEPT));
      draw();
    },
  };
}
