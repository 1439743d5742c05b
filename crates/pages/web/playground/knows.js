import { el, set } from "./common/dom.js";
import { seconds } from "./common/words.js";
import { leader, name } from "./facts.js";

/** What the newest leader knows of the others. */

/** @param {import("./core.js").Core["followers"][number]} follower */
function state({ match, pace, silent }) {
  const quiet = silent > 1e6 ? `, silent for ${seconds(silent, 1)}` : "";
  if (pace === "snapshot") return `gets a snapshot${quiet}`;
  if (pace === "probe") return `is asked where its log fits${quiet}`;
  return `has ${match ? `everything up to ${match}` : "no entries"}${quiet}`;
}

/** @param {import("./session.js").Session} session */
export function createKnowledge(session) {
  const title = el("h3", {});
  const items = el("dl", { class: "state" });
  const element = el("div", {}, title, items);
  let drawn = "";

  function update() {
    const leads = leader(session.view);
    const wanted = (leads?.core.followers ?? []).map((follower) => [name(follower.id), state(follower)]);
    const text = JSON.stringify([leads?.id, wanted]);
    set(element, "hidden", !wanted.length);
    if (text === drawn) return;
    drawn = text;
    title.textContent = leads ? `What ${name(leads.id)} knows of the others` : "";
    items.replaceChildren(...wanted.flatMap(([who, what]) => [el("dt", {}, who), el("dd", {}, what)]));
  }

  return { element, update };
}
