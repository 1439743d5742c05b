import { read, report } from "./api.js";
import { unknown } from "./verdict.js";

/**
 * Asks the members for the verdict again and again, also while nobody is logged in.
 *
 * @typedef {{ id: string, weight: "problem" | "unknown" | "note", what: string, advice: string }} Finding
 * @typedef {import("./verdict.js").Verdict & { confirmed: boolean, findings: Finding[], featureLevel?: string | null }} Report
 */

const PAUSE = 700;
const NOBODY = "No member is responding. Start the members, or check the network between this browser and the cluster.";

/**
 * @param {import("./cluster.js").Cluster} cluster
 * @param {(report: Report) => void} onreport
 */
export async function followHealth(cluster, onreport) {
  for (;;) {
    // A member that has answered a moment ago may be halted now.
    const probes = cluster.members().filter((member) => member.status).map((member) =>
      read(member.address ?? "", "/version", PAUSE).then(() => [member.id], () => []));
    const running = (await Promise.all(probes)).flat();
    const asked = cluster.places().map((address) => report(address, running));
    // A member that reaches a majority knows best. The others are asked in case there is none.
    const informed = asked.map(async (one) => ((await one).confirmed ? one : Promise.reject(new Error("no majority"))));
    const found = await Promise.any(informed).catch(() => Promise.any(asked)).catch(() => null);
    onreport(found ?? { ...unknown(NOBODY), confirmed: false, findings: [] });
    await new Promise((resolve) => setTimeout(resolve, document.hidden ? 5 * PAUSE : PAUSE));
  }
}
