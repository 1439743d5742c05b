import { el, say, set } from "./common/dom.js";
import { ApiError, logIn } from "./api.js";

/**
 * The form for users of the cluster.
 *
 * @param {import("./main.js").Context} context
 * @param {() => void} ondone
 * @returns {import("./main.js").View}
 */
export function createLogin({ cluster, report }, ondone) {
  const name = el("input", { class: "field", id: "user", autocomplete: "username", autocapitalize: "none", spellcheck: "false", required: true });
  const password = el("input", { class: "field", id: "password", type: "password", autocomplete: "current-password" });
  const problem = el("p", { class: "problem", role: "alert" });
  const button = el("button", { class: "button main" }, "Log in");
  const form = el("form", { class: "login surface", onsubmit: submit },
    el("h2", {}, "Log in"),
    el("p", { class: "muted" }, "Authentication is enabled. You will see only the data that your roles permit."),
    el("label", { for: "user" }, "User"), name,
    el("label", { for: "password" }, "Password"), password,
    problem, button,
    el("p", { class: "muted" }, "To log in with a client certificate instead, run ", el("code", {}, "kontiki console"), "."));

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (report()?.state === "down" && !report()?.confirmed) {
      return say(problem, "Logging in requires a quorum. Restore the quorum first, as described above.");
    }
    set(button, "disabled", true);
    say(problem, "");
    try {
      await logIn(cluster.addresses()[0], name.value, password.value);
      ondone();
    } catch (error) {
      const isWrong = error instanceof ApiError && error.refusal === "wrong-password";
      say(problem, isWrong ? "Incorrect user name or password." : `${/** @type {Error} */ (error).message}.`);
      password.select();
    }
    set(button, "disabled", false);
  }

  requestAnimationFrame(() => name.focus());
  return { element: form, title: "Log in" };
}
