// The whole page: where somebody is, where they can go, and the view that is open.

import { h } from "../dom.js";
import { VIEWS } from "../route.js";
import { accessView, bucketsView } from "./buckets.js";
import { cachesView } from "./caches.js";
import { clusterView } from "./cluster.js";
import { keysView } from "./keys.js";
import { keyspacesView } from "./keyspaces.js";
import { leasesView, usersView } from "./lists.js";
import { liveView } from "./live.js";
import { loginView } from "./login.js";
import { objectsView } from "./objects.js";
import { button, problem } from "./parts.js";
import { repairsView } from "./repairs.js";
import { topicsView } from "./topics.js";
import { verdictView } from "./verdict.js";

/** @typedef {import('../main.js').Console} Console */

/** @param {Console} console */
export function pageView(console) {
  const { words, cluster, route } = console;
  return [
    h("a.skip", { href: "#main", onclick: skip }, words.skip),
    h(
      "header.bar",
      {},
      h("h1", {}, "Quorate ", h("span", {}, words.title)),
      h(
        "nav.choice",
        { "aria-label": words.sections },
        VIEWS.map((view) =>
          h("a", { key: view, href: `#${view}`, "aria-current": view === route.view && "page" }, words[view]),
        ),
      ),
      controls(console),
    ),
    h(
      "main",
      { id: "main", tabindex: -1, key: `${console.scope.keyspace}/${route.view}` },
      verdictView(words, cluster.known, route.view === "cluster" && !console.home.session.needsLogin),
      content(console),
    ),
  ];
}

/** @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.querySelector("main")?.focus();
}

/** @param {Console} console */
function controls(console) {
  const { words, theme, scope, shown } = console;
  const { user } = shown.session;
  return h(
    "span.bar.push",
    {},
    scope.keyspace !== "" &&
      h("span.who", {}, `${words.keyspace} ${scope.keyspace} `, button(words.leave, () => console.openKeyspace(""))),
    user !== "" && h("span.who", {}, `${user} `, button(words.login.logout, () => console.logout())),
    button(words.otherLanguage, () => console.switchLanguage(), { class: "plain" }),
    button(words.theme[theme], () => console.switchTheme(), { class: "plain", title: words.themeHint }),
  );
}

/** @param {Console} console */
function content(console) {
  const { words, scope, shown, route, cluster } = console;
  const { session } = shown;
  if (!session.isReady) return [problem(words, session.error), h("p.soft", {}, words.loading)];
  if (session.needsLogin) return loginView(words, session);
  switch (route.view) {
    case "cluster":
      return clusterView(words, cluster, shown.data.actions.drain);
    case "keys":
      return keysView(words, scope.data.keys);
    case "watch":
      return liveView(words, scope.data.live);
    case "leases":
      return leasesView(words, scope.data.leases);
    case "users":
      return usersView(words, scope);
    case "topics":
      return cluster.isKeyspacePort ? h("p.soft", {}, words.space.only) : topicsView(words, shown.data.topics);
    default:
      return service(console);
  }
}

/** A view that needs the cluster's `root`. @param {Console} console */
function service(console) {
  const { words, home, route, cluster } = console;
  if (!cluster.mayAssess) return h("p.soft", {}, cluster.isKeyspacePort ? words.space.only : words.denied);
  switch (route.view) {
    case "buckets":
      return route.key ? objectsView(words, home.data.objects, home.data.actions.object) : bucketsView(words, cluster, home);
    case "access":
      return accessView(words, home);
    case "caches":
      return cachesView(words, cluster.known.members, home.data.caches);
    case "repairs":
      return repairsView(words, cluster);
    default:
      return keyspacesView(words, cluster, home, (name) => console.openKeyspace(name), (name) => console.forgetKeyspace(name));
  }
}
