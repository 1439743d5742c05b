/** The stores: their state, their share of the ranges, and how full they are. */
import { el, follow, say, set } from "./common/dom.js";
import { notify } from "./common/notice.js";
import { exactSize, size, whole } from "./format.js";
import { badge, colour, openForm } from "./parts.js";
import { sentence } from "./requests.js";

/**
 * @typedef {import("./requests.js").State} State
 * @typedef {import("./requests.js").Store} Store
 */

/** Labels for the values of a store's `trouble`. @type {Record<string, string>} */
const TROUBLES = { "no majority": "no quorum", "cut off": "partitioned", "disk hangs": "disk stalled", "not reachable": "unreachable" };

/** @param {string} name */
function createMeter(name) {
  const [figure, bar] = [el("span"), el("span")];
  return {
    element: el("div", { class: "measure" }, el("span", { class: "muted" }, name), figure, el("span", { class: "meter" }, bar)),
    /** @param {string} text @param {number} part @param {number} all */
    update(text, part, all) {
      say(figure, text);
      bar.style.width = `${all ? Math.min(100, (100 * part) / all) : 0}%`;
    },
  };
}

/** @param {import("./requests.js").Page} page @param {import("./demo.js").Demo | null} demo @param {number} id */
function createCard(page, demo, id) {
  const deeds = demo?.buttons(`store${id}`);
  let draining = false;
  const [word, address, load] = [el("span", { class: "store-state" }), el("p", { class: "muted small address" }), el("span")];
  const meters = ["Leaders", "Replicas", "Data"].map(createMeter);
  const button = el("button", { type: "button", class: "button", onclick: () => {
    if (draining) {
      page.change({ action: "undrain", store: id }, `Store ${id} is back in service.`).catch((error) => notify(sentence(error), { bad: true }));
      return;
    }
    openForm(button, {
      title: `Drain store ${id}`,
      text: "All replicas on this store will move to other stores. You can cancel the drain until the store is removed.",
      button: "Drain",
      run: () => page.change({ action: "drain", store: id }, `Store ${id} is draining.`),
    });
  } });
  const element = el("li", { class: `surface store ${colour(id)}` },
    el("div", {}, el("div", { class: "row" }, el("h3", { class: "space" }, badge(id, `Store ${id}`)), word), address),
    ...meters.map((meter) => meter.element), el("div", { class: "measure" }, el("span", { class: "muted" }, "Requests/s"), load), button, deeds?.element);

  /** @param {State} state @param {Store} store @param {boolean} isOld */
  function update(state, store, isOld) {
    draining = store.draining;
    set(element, "data-down", !store.up);
    const seat = demo?.seat(`store${id}`);
    say(word, isOld ? "unknown" : seat?.paused ? "paused" : store.trouble ? TROUBLES[store.trouble] ?? store.trouble : store.state);
    set(element, "data-trouble", !!store.trouble);
    deeds?.update();
    // No store can be drained without placement.
    set(button, "disabled", isOld || !state.placement.leader);
    const { zone, rack, host } = store.labels ?? {};
    say(address, [store.client_url.replace("http://", ""), zone && `zone ${zone}`, rack && `rack ${rack}`, host].filter(Boolean).join(", "));
    const ranges = whole(state.range_count);
    meters[0].update(isOld ? "–" : `${whole(store.leaders)} of ${ranges}`, isOld ? 0 : store.leaders, state.range_count);
    meters[1].update(`${whole(store.replicas)} of ${ranges}`, store.replicas, state.range_count);
    meters[2].update((!store.up || store.trouble) && !store.bytes ? "–" : `${size(store.bytes)}${store.quota ? ` of ${exactSize(store.quota)}` : ", no quota"}`, store.bytes, store.quota ?? 0);
    say(load, store.up ? whole(store.requests_per_second) : "–");
    say(button, draining ? "Undrain" : "Drain");
  }
  return { element, update };
}

/** @param {import("./requests.js").Page} page @param {import("./demo.js").Demo | null} demo */
export function createStores(page, demo) {
  const list = el("ul", { class: "cards stores" });
  /** @type {Map<string | number, HTMLLIElement>} */
  const known = new Map();
  /** @type {WeakMap<Element, ReturnType<typeof createCard>>} */
  const cards = new WeakMap();
  return {
    element: el("section", {}, el("h2", {}, "Stores"), list),
    /** @param {State} state @param {boolean} [isOld] */
    update(state, isOld = false) {
      follow(list, known, state.stores, (store) => store.id, (store) => {
        const card = createCard(page, demo, store.id);
        cards.set(card.element, card);
        return card.element;
      }, (element, store) => cards.get(element)?.update(state, store, isOld));
    },
  };
}
