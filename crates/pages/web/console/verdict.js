/**
 * The state of the cluster, as both consoles show it: in the bar, in the browser's tab, and above every view. The members judge, and
 * these pages have no rules of their own.
 *
 * @typedef {{ state: string, consequence: string, action: string }} Verdict
 */
import { el, say, set } from "./common/dom.js";
import { plain } from "./code.js";

/** The word of each state, and the colour of its icon in the browser's tab. @type {Record<string, [string, string]>} */
const STATES = { healthy: ["Healthy", "3d7317"], degraded: ["Degraded", "c77700"], down: ["Down", "b42318"], unknown: ["Unknown", "6b7a89"] };
/** A verdict that was not renewed for so many milliseconds says nothing about the present. */
const AGE_MAX = 12000;

/** @param {string} action @returns {Verdict} */
export const unknown = (action) => ({ state: "unknown", consequence: "Cannot determine whether the cluster is accepting writes.", action });

export function createVerdict() {
  const [word, title, advice] = [el("span", { class: "state" }), el("h1"), el("p", { class: "action" })];
  const element = el("div", { class: "verdict", role: "status" }, title, advice);
  const icon = document.querySelector("link[rel=icon]");
  let [name, renewed, action] = ["Kontiki", 0, ""];

  /** @param {Verdict} verdict */
  function show(verdict) {
    const [text, colour] = STATES[verdict.state] ?? STATES.unknown;
    renewed = Date.now();
    set(document.documentElement, "data-state", verdict.state);
    say(word, text);
    say(title, verdict.consequence);
    if (action !== verdict.action) advice.replaceChildren(...plain(verdict.action));
    action = verdict.action;
    if (icon) set(icon, "href", icon.getAttribute("href")?.replace(/%23\w{6}/, `%23${colour}`));
    entitle(name);
  }

  /** Names the view in the browser's tab, after the state. @param {string} text */
  function entitle(text) {
    name = text;
    document.title = `${word.textContent} · ${name}`;
  }

  // After a sleep of the computer, or if the questions hang.
  setInterval(() => { if (Date.now() - renewed > AGE_MAX) show(unknown("The last status is out of date. Retrying …")); }, 1000);
  document.querySelector(".brand")?.after(word);
  document.getElementById("view")?.before(element);
  show({ state: "unknown", consequence: "Checking cluster health …", action: "" });
  return { show, entitle, advice };
}
