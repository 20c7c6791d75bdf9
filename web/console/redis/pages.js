// The pages of caches, and their part of the first page.

import { groupsOf, named, served } from "../views/cards.js";
import { en, zh } from "./text.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "caches", load: async () => (await import("./views/caches.js")).cachesPage },
  ],
  charts: [{ title: "commands", series: "cache_commands_total" }],
  cards: [
    {
      title: "caches",
      page: "caches",
      view(words, known) {
        const caches = groupsOf(known, "cache");
        return [served(words, caches), named(words, "caches", caches)];
      },
    },
  ],
};
