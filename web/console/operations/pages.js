// The pages of the cluster as a whole, and their part of the first page.

import { h } from "../dom.js";
import { named } from "../views/cards.js";
import { clusterPage } from "../views/cluster.js";
import { time } from "../views/parts.js";
import { en, zh } from "./text.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "cluster", access: "port", load: async () => clusterPage },
    { name: "map", load: async () => (await import("./map.js")).mapPage },
    { name: "applications", load: async () => (await import("./applications.js")).applicationsPage },
    { name: "links", load: async () => (await import("./links.js")).linksPage },
    { name: "events", load: async () => (await import("./events.js")).eventsPage },
    { name: "trash", load: async () => (await import("./trash.js")).trashPage },
  ],
  cards: [
    {
      title: "applications",
      page: "applications",
      read: (api) => api.call("app/list"),
      view(words, _, answer) {
        if (!answer?.applications) return h("p.soft", {}, answer ? words.none : "–");
        const full = answer.applications.filter((/** @type {{ full?: boolean }} */ one) => one.full).length;
        return [named(words, "applications", answer.applications), full > 0 && h("p.alarm", {}, `${words.app.full}: ${full}`)];
      },
    },
    {
      title: "backup",
      view: (words, { lastBackup }) => (lastBackup > 0 ? h("p", {}, time(words, lastBackup)) : h("p.warn", {}, words.noBackup)),
    },
  ],
};
