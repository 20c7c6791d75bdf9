// The pages of the object store, and their part of the first page.

import { h } from "../dom.js";
import { isAccessKeys, isUnavailable } from "../findings.js";
import { groupsOf, served } from "../views/cards.js";
import { en, zh } from "./text.js";
import { erasureSummary, repairSummary } from "./views/repairs.js";

/** @type {import('../services.js').Service<import('./text.js').Words>} */
export const service = {
  texts: { en, zh },
  pages: [
    { name: "buckets", load: async () => (await import("./views/buckets.js")).bucketsPage },
    { name: "access", load: async () => (await import("./views/buckets.js")).accessPage },
    { name: "repairs", load: async () => (await import("./views/repairs.js")).repairsPage },
  ],
  charts: [{ title: "requests", series: "s3_requests_total" }],
  cards: [
    {
      title: "buckets",
      page: "buckets",
      view(words, known) {
        const keys = known.assessment?.groups.find(isAccessKeys);
        return [
          served(words, groupsOf(known, "bucket")),
          keys && h(isUnavailable(keys) ? "p.alarm" : "p.soft", {}, words.keysState(words.group.states[keys.state])),
        ];
      },
    },
    {
      title: "volumes",
      page: "repairs",
      view: (words, known) => [
        served(words, groupsOf(known, "volume")),
        known.files && [repairSummary(words, known.files), erasureSummary(words, known.files)],
      ],
    },
  ],
};
