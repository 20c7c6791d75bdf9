// The pages of virtual hosts and their queues, and their part of the first page.

import { groupsOf, named, served } from "../views/cards.js";
import { en, zh } from "./text.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "vhosts", access: "cluster", load: async () => (await import("./views/hosts.js")).hostsPage },
  ],
  cards: [
    {
      title: "vhosts",
      page: "vhosts",
      view(words, known) {
        const hosts = groupsOf(known, "vhost");
        return [served(words, hosts), named(words, "vhosts", hosts)];
      },
    },
  ],
};
