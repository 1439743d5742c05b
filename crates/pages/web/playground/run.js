/// <reference path="./core.js" />
// The compiler takes core.d.ts for core.js; the line above has it check core.js itself, too.
import { openCore } from "./core.js";

/**
 * @typedef {import("./core.js").View} View
 * @typedef {import("./core.js").Why} Why
 * @typedef {import("./core.js").Request} Request
 * @typedef {(request: Request) => import("./core.js").Response} Ask
 */

/** @type {Map<boolean, Promise<Ask>>} */
const open = new Map();

/** Forgets the loaded modules, after one of them has stopped by an error. */
export function forgetCores() {
  open.clear();
}

/** @param {boolean} broken */
function core(broken) {
  let ask = open.get(broken);
  if (!ask) {
    ask = openCore(broken);
    open.set(broken, ask);
    ask.catch(() => open.delete(broken));
  }
  return ask;
}

/** True if a recipe switches off a rule that the usual module cannot. @param {string} recipe */
export const needsBroken = (recipe) => /^\s*rule\s+(?!none|compaction|consensus)\S/m.test(recipe);

/** One simulated run, and what is seen of it at its present time. */
export class Run {
  /**
   * @param {Ask} ask
   * @param {View} view
   */
  constructor(ask, view) {
    this.ask = ask;
    this.view = view;
  }

  /**
   * @param {string} recipe
   * @returns {Promise<Run>}
   */
  static async start(recipe) {
    const ask = await core(needsBroken(recipe));
    return new Run(ask, answer(ask({ do: "start", recipe })));
  }

  /**
   * @param {number} to
   * @param {"event" | "election" | "commit"} [stop]
   */
  seek(to, stop) {
    return this.#see({ do: "seek", run: this.view.run, to: Math.max(0, Math.round(to)), ...(stop && { stop }) });
  }

  /** @param {string} command */
  act(command) {
    return this.#see({ do: "act", run: this.view.run, command });
  }

  /** @param {number} group */
  watch(group) {
    return this.#see({ do: "view", run: this.view.run, group });
  }

  fork() {
    return new Run(this.ask, answer(this.ask({ do: "fork", run: this.view.run })));
  }

  end() {
    this.ask({ do: "end", run: this.view.run });
  }

  /**
   * @param {import("./core.js").About} about
   * @returns {Why}
   */
  why(about) {
    return answer(this.ask({ do: "why", run: this.view.run, about }));
  }

  /** @param {"recipe" | "golden" | "diagram"} as */
  export(as) {
    return /** @type {string} */ (answer(this.ask({ do: "export", run: this.view.run, as })).text);
  }

  /** @param {Request} request */
  #see(request) {
    this.view = answer(this.ask(request));
    return this.view;
  }
}

/**
 * @param {import("./core.js").Response} response
 * @returns {any}
 */
function answer(response) {
  if ("error" in response) throw new Error(response.error);
  return response;
}
