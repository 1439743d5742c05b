import { el, set } from "./common/dom.js";
import { icon } from "./common/icons.js";
import { themeButton } from "./common/theme.js";
import { logOut, useRelay, user, whenLoginIsNeeded } from "./api.js";
import { createCluster } from "./cluster.js";
import { createDemo, keyOfDemo } from "./demo.js";
import { followHealth } from "./health.js";
import { createHistory } from "./history.js";
import { createKeys } from "./keys.js";
import { createLeases } from "./leases.js";
import { createLoad } from "./load.js";
import { createLogin } from "./login.js";
import { createMember } from "./member.js";
import { createOverview } from "./overview.js";
import { createTenants } from "./tenants.js";
import { createVerdict } from "./verdict.js";

/**
 * What every view gets.
 *
 * @typedef {object} Context
 * @property {import("./cluster.js").Cluster} cluster
 * @property {import("./history.js").History} history
 * @property {import("./demo.js").Demo | null} demo
 * @property {() => import("./health.js").Report | null} report the last verdict, with its findings
 * @property {boolean} writes buttons may change the cluster
 *
 * @typedef {object} View
 * @property {Element} element
 * @property {string} title
 * @property {() => void} [update] called after each round of questions to the members
 * @property {(argument: string) => boolean} [go] follows another address; false if that needs a new view
 * @property {() => void} [close]
 */

/** @type {Record<string, (context: Context, argument: string) => View>} */
const VIEWS = { "": createOverview, member: createMember, keys: createKeys, leases: createLeases, load: createLoad, tenants: createTenants };
const LINKS = { "": "Overview", keys: "Keys", leases: "Leases", load: "Load", tenants: "Tenants" };

/** @param {string} id */
const place = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** The view and its argument: `#/keys/app/` */
function address() {
  const [, name = "", argument = ""] = /^#\/([^/]*)\/?(.*)$/.exec(location.hash) ?? [];
  return { name: Object.hasOwn(VIEWS, name) ? name : "", argument };
}

/** @param {Omit<Context, "report">} parts */
function build(parts) {
  /** @type {import("./health.js").Report | null} */
  let report = null;
  const [context, verdict] = [{ ...parts, report: () => report }, createVerdict()];
  /** @type {View | null} */
  let view = null;
  let opened = "";
  let locked = false;

  /** @param {View} next */
  function open(next) {
    view?.close?.();
    view = next;
    place("view").replaceChildren(next.element);
    next.update?.();
  }

  const entitle = () => verdict.entitle(`${view?.title} – Kontiki console`);

  function show() {
    const { name, argument } = address();
    links.forEach((link, of) => set(link, "aria-current", of === name && "page"));
    if (locked) return;
    const stays = opened === name && view?.go?.(argument);
    if (!stays) {
      open(VIEWS[name](context, argument));
      opened = name;
      place("view").focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    entitle();
    tools();
  }

  function lock() {
    if (locked) return;
    locked = true;
    opened = "";
    context.cluster.stop();
    logOut();
    tools();
    open(createLogin(context, () => {
      locked = false;
      context.cluster.start();
      show();
    }));
    entitle();
  }

  const links = new Map(Object.entries(LINKS).map(([name, text]) => [name, el("a", { href: `#/${name}` }, text)]));
  place("views").replaceChildren(...links.values());
  function offerTenants() {
    const hasTenants = context.cluster.members().some((member) => member.figures?.tenants);
    set(/** @type {HTMLElement} */ (links.get("tenants")), "hidden", address().name !== "tenants" && !hasTenants);
    set(document.body, "data-tenants", hasTenants);
  }
  offerTenants();
  const theme = themeButton();

  function tools() {
    const name = user();
    const button = name && el("button", { type: "button", class: "button quiet", title: `Log out ${name}`, onclick: lock },
      icon("person"), el("span", {}, name), el("span", { class: "for-readers" }, "Log out"));
    place("tools").replaceChildren(...(button ? [button] : []), theme);
  }

  addEventListener("hashchange", show);
  whenLoginIsNeeded(lock);
  context.cluster.follow(() => {
    if (locked) return;
    context.history.add();
    offerTenants();
    view?.update?.();
    entitle();
  });
  followHealth(context.cluster, (next) => {
    report = next;
    verdict.show(next);
  });
  return { show, lock };
}

/** Asks the server of this page what the page may offer. */
async function settings() {
  const response = await fetch("./settings", { cache: "no-store" });
  return /** @type {import("./cluster.js").Settings} */ (await response.json());
}

async function start() {
  const key = keyOfDemo();
  const found = await settings();
  if (!found.gateway) {
    place("view").replaceChildren(el("p", { class: "empty" },
      "The console requires the JSON gateway, which is disabled on this member (--enable-grpc-gateway)."));
    return;
  }
  if (found.relay) useRelay();
  const cluster = createCluster(found);
  const demo = found.demo ? createDemo(key) : null;
  const page = build({ cluster, history: createHistory(cluster), demo, writes: found.writes });
  if (await cluster.isLocked()) return page.lock();
  page.show();
  cluster.start();
}

start();
