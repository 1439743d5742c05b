import { el, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { notify } from "./common/notice.js";

/**
 * The buttons of `kontiki demo`, which really kill, halt and cut off members.
 *
 * @typedef {{ name: string, process: number | null, paused: boolean, cut: boolean }} Seat
 */

const PLACE = "kontiki-demo-key";

/** Takes the key out of the address, where it is only once, and keeps it for this tab. */
export function keyOfDemo() {
  const key = /^#key=(\w+)$/.exec(location.hash)?.[1];
  if (key) {
    sessionStorage.setItem(PLACE, key);
    history.replaceState(null, "", "#/");
  }
  return sessionStorage.getItem(PLACE) ?? "";
}

/** @param {string} key */
export function createDemo(key) {
  /** @type {Seat[]} */
  let seats = [];

  /** @param {string} path @param {string} method */
  async function ask(path, method) {
    const response = await fetch(`./demo/${path}`, { method, headers: { authorization: key }, cache: "no-store" });
    const answer = await response.json();
    if (!response.ok) throw new Error(answer.error);
    return answer;
  }

  async function look() {
    seats = await ask("members", "GET").catch(() => []);
  }

  /** @param {string} action @param {string} name */
  async function act(action, name) {
    try {
      notify((await ask(`${action}/${name}`, "POST")).done);
    } catch (error) {
      notify(error instanceof TypeError ? "The demo has exited." : /** @type {Error} */ (error).message, { bad: true });
    }
    await look();
  }

  /** @param {string} name */
  const seat = (name) => seats.find((one) => one.name === name);

  /** The buttons for a member. @param {string} name */
  function buttons(name) {
    const all = /** @type {const} */ ([
      ["kill", "Kill", "power"], ["pause", "Pause", "sleep"], ["cut", "Disconnect", "cut"],
      ["start", "Start", "play"], ["resume", "Resume", "play"], ["heal", "Reconnect", "link"],
    ]);
    const made = new Map(all.map(([action, text, picture]) => {
      const button = el("button", { type: "button", class: "button", "aria-label": `${text} ${name}`, onclick: async () => {
        set(button, "disabled", true);
        await act(action, name);
        set(button, "disabled", false);
        update();
      } }, icon(picture), el("span", {}, text));
      return [action, button];
    }));
    const element = el("div", { class: "deeds" }, ...made.values());

    function update() {
      const { process = null, paused = false, cut = false } = seat(name) ?? {};
      const shown = !process ? ["start"] : [paused ? "resume" : "pause", "kill", cut ? "heal" : "cut"];
      for (const [action, button] of made) set(button, "hidden", !shown.includes(action));
    }

    update();
    return { element, update };
  }

  return { look, seat, buttons };
}

/** @typedef {ReturnType<typeof createDemo>} Demo */
