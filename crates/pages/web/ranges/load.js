/** The busiest clients and key prefixes. Counting them costs the stores some time, so the page does it only when it is asked to. */
import { el, say } from "./common/dom.js";
import { count } from "./common/words.js";
import { SECONDS, createBusiest } from "./busiest.js";
import { clock } from "./format.js";
import { getBusiest, sentence } from "./requests.js";

export function createLoad() {
  /** @type {import("./requests.js").Store[]} */
  let stores = [];
  const summary = el("p", { class: "muted space", role: "status" }, `Counting the requests takes ${SECONDS} seconds.`);
  const button = el("button", { type: "button", class: "button", onclick: look }, "Find the busiest clients");
  const busiest = createBusiest("Keyspace");
  const tables = el("div", { class: "tenants-view busiest", hidden: true }, ...busiest.elements);

  async function look() {
    button.disabled = true;
    const { answers, isRelayed } = await getBusiest(stores, SECONDS);
    const samples = answers.flatMap((answer) => (answer.status === "fulfilled" ? [answer.value] : []));
    const error = answers.find((answer) => answer.status === "rejected")?.reason;
    const problem = error ? sentence(error)
      : !isRelayed && stores.length > 1 ? "To see all stores, run kontiki console or kontiki top." : "";
    say(summary, `Requests on ${samples.length} of ${count(stores.length, "store")} at ${clock(new Date())}. ${problem}`.trim());
    busiest.show(samples);
    tables.hidden = !samples.length;
    tables.scrollIntoView({ block: "nearest" });
    button.disabled = false;
  }

  return {
    element: el("section", {}, el("h2", {}, "Busiest clients"), el("div", { class: "row filters" }, summary, button), tables),
    /** @param {import("./requests.js").State} state */
    update(state) {
      stores = state.stores;
    },
  };
}
