// The pages of topics, and their part of the first page.

import { groupsOf, named, served } from "../views/cards.js";
import { en, zh } from "./text.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "topics", access: "cluster", load: async () => (await import("./views/topics.js")).topicsPage },
  ],
  charts: [{ title: "requests", series: "kafka_requests_total" }],
  cards: [
    {
      title: "topics",
      page: "topics",
      read: (api) => api.call("topic/list", { without_offsets: true }),
      view: (words, known, answer) => [
        served(words, groupsOf(known, "shard"), words.shards),
        named(words, "topics", answer?.topics ?? []),
      ],
    },
  ],
};
