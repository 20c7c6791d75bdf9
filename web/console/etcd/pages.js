// The pages of keyspaces, and their part of the first page.

import { h } from "../dom.js";
import { formatUsage } from "../sizes.js";
import { groupsOf, served } from "../views/cards.js";
import { en, zh } from "./text.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "keyspaces", load: async () => (await import("./views/keyspaces.js")).keyspacesPage },
    { name: "keys", access: "keyspace", load: async () => (await import("./views/keys.js")).keysPage },
    { name: "watch", access: "keyspace", load: async () => (await import("./views/live.js")).watchPage },
    { name: "leases", access: "keyspace", load: async () => (await import("./views/leases.js")).leasesPage },
    { name: "users", access: "keyspace", load: async () => (await import("./views/users.js")).usersPage },
  ],
  charts: [
    { title: "writes", series: "key_writes_total", isHighest: true },
    { title: "reads", series: "key_reads_total" },
  ],
  cards: [
    {
      title: "keyspaces",
      page: "keyspaces",
      view: (words, known) => [
        served(words, groupsOf(known, "keyspace")),
        h("p.soft", {}, words.defaultSize(formatUsage(known.bytes, known.quota))),
      ],
    },
  ],
};
