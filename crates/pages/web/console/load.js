import { el, say } from "./common/dom.js";
import { ApiError, get } from "./api.js";
import { SECONDS, createBusiest } from "./busiest.js";

/**
 * @param {import("./main.js").Context} context
 * @returns {import("./main.js").View}
 */
export function createLoad({ cluster }) {
  let isLoading = false;
  const summary = el("p", { class: "muted", role: "status" }, "Counting requests …");
  const busiest = createBusiest("Tenant");
  const element = el("div", { class: "tenants-view" }, el("h1", {}, "Load"), summary, ...busiest.elements);

  async function update() {
    const members = cluster.members();
    // A member answers this request only for its own page, or for `kontiki console`.
    const asked = members.filter((member) => member.status && (cluster.settings.relay || member.address === ""));
    if (isLoading || !members.length) return;
    isLoading = true;
    const answers = await Promise.allSettled(asked.map((member) =>
      get(member.address ?? "", `/debug/top?seconds=${SECONDS}`, 1000 * SECONDS + 5000)));
    isLoading = false;
    const samples = answers.flatMap((answer) => (answer.status === "fulfilled" ? [answer.value] : []));
    const error = answers.find((answer) => answer.status === "rejected")?.reason;
    const problem = error instanceof ApiError && error.kind === "denied" ? "This page requires the root role."
      : error ? `Error: ${error.message}.`
      : asked.length < members.length && !cluster.settings.relay ? "To see all members, run kontiki console or kontiki top." : "";
    say(summary, `Requests in ${SECONDS} seconds on ${samples.length} of ${members.length} members, without watches and lease keep-alives. ${problem}`);
    busiest.show(samples);
  }

  return { element, title: "Load", update };
}
