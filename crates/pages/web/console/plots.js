import { el, say } from "./common/dom.js";
import { rate, time } from "./format.js";
import { average, within } from "./metrics.js";
import { createPlot } from "./plot.js";

/**
 * Four small plots: how much the cluster does, and how long it takes.
 *
 * @typedef {import("./history.js").Point} Point
 */

/** Rates and times are those of the last seconds, so that single numbers do not jump. */
const LATELY = 5;

/** @param {import("./history.js").History} history */
export function createPlots(history) {
  const plots = [
    throughput("Writes", "Keys written or deleted per second", (point) => point.writes),
    throughput("Reads", "Reads per second across all members", (point) => point.reads),
    latency("WAL fsync latency", "Time to write and fsync the write-ahead log, across all members", (point) => point.sync),
    latency("Read latency", "Read latency across all members, including quorum confirmation", (point) => point.read),
  ];
  const element = el("div", { class: "plots" }, ...plots.map((plot) => plot.element));

  function update() {
    plots.forEach((plot) => plot.update(history.points));
  }

  return { element, update };
}

/** @param {string} title @param {string} help @param {Element[]} values @param {Element} drawing */
function frame(title, help, values, drawing) {
  return el("figure", { class: "plot surface", title: help }, el("figcaption", {}, el("h3", {}, title), ...values), drawing);
}

/** @param {string} title @param {string} help @param {(point: Point) => number | null} value */
function throughput(title, help, value) {
  const number = el("p", { class: "figure" });
  const plot = createPlot({ label: help, format: (some) => `${rate(some)}/s`, least: 10 });

  /** @param {Point[]} points */
  function update(points) {
    const values = points.map(value);
    const recent = values.slice(-LATELY).filter((some) => some !== null);
    say(number, recent.length ? rate(recent.reduce((sum, some) => sum + some, 0) / recent.length) : "–");
    plot.draw(points, [values]);
  }

  return { element: frame(title, help, [number, el("p", { class: "muted small" }, "per second")], plot.element), update };
}

/** @param {string} title @param {string} help @param {(point: Point) => import("./metrics.js").Histogram} value */
function latency(title, help, value) {
  const number = el("p", { class: "figure" });
  const most = el("span", { class: "sample second" });
  const some = el("p", { class: "muted small" }, el("span", { class: "sample" }, "average"), most);
  const plot = createPlot({ label: help, format: time, least: 0.001, cut: true });

  /** @param {Point[]} points */
  function update(points) {
    const averages = points.map((point) => average(value(point)));
    const bounds = points.map((point) => within(value(point), 0.99)).map((bound) => (bound === Infinity ? 10 : bound));
    const last = points.findLastIndex((point, place) => value(point).count > 0 && place >= points.length - LATELY);
    say(number, last < 0 ? "–" : time(averages[last]));
    say(most, `p99 ${last < 0 ? "–" : time(within(value(points[last]), 0.99))}`);
    plot.draw(points, [averages, bounds]);
  }

  return { element: frame(title, help, [number, some], plot.element), update };
}
