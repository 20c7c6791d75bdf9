// The whole page: where somebody is, where they can go, and the view that is open.

import { h } from "../dom.js";
import { FIRST_PAGE } from "../route.js";
import { loginView } from "./login.js";
import { button, problem } from "./parts.js";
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
      controls(console),
      menu(console),
    ),
    h(
      "main",
      { id: "main", tabindex: -1, key: `${console.scope.keyspace}/${route.name}` },
      verdictView(words, cluster.known, route.name === FIRST_PAGE && !console.home.session.needsLogin),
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
    user !== "" && h("span.who", {}, `${user} `, button(words.login.logout, () => void console.logout())),
    button(words.otherLanguage, () => console.switchLanguage(), { class: "plain" }),
    button(words.theme[theme], () => console.switchTheme(), { class: "plain", title: words.themeHint }),
  );
}

/** @param {Console} console */
function content(console) {
  const { words, shown, route, refusal, page } = console;
  const { session } = shown;
  if (!session.isReady) return [problem(words, session.error), h("p.soft", {}, words.loading)];
  if (session.needsLogin) return loginView(words, session);
  if (refusal) return h("p.soft", {}, refusal);
  if (page) return page.view(console.wordsOf(route.service));
  if (console.modules.get(route.name) !== "failed") return h("p.soft", {}, words.loading);
  // Browsers remember a failed import until the next reload.
  return h("div.bar", {}, problem(words, words.notLoaded), button(words.reload, () => location.reload()));
}

/** A group of links for each service. That of the first page comes first. @param {Console} console */
function menu(console) {
  const groups = console.services.map((service) => {
    const words = console.wordsOf(service);
    const links = service.pages.map(({ name }) =>
      h("a", { key: name, href: `#${name}`, "aria-current": name === console.route.name && "page" }, words[name]));
    return {
      rank: service.pages.some(({ name }) => name === FIRST_PAGE) ? 0 : 1,
      view: h("div", { role: "group", "aria-label": words.menu }, h("small", {}, words.menu), h("div.choice", {}, links)),
    };
  });
  const sorted = groups.toSorted((a, b) => a.rank - b.rank);
  return h("nav.menu", { "aria-label": console.words.sections }, sorted.map(({ view }) => view));
}
