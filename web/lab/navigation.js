// The links at the top of every page of the lab, in the order of the course.

import { find, make } from "./dom.js";

/** The id of each place, its address from this folder, and its name in English and, if it differs, in Chinese. */
const PLACES = /** @type {const} */ ([
  ["raft", "./#tour=raft", "Raft"],
  ["synod", "scenes/#scene=synod", "Paxos"],
  ["paxos", "./#tour=paxos", "Multi-Paxos"],
  ["zab", "./#tour=zab", "Zab"],
  ["all", "./#tour=all", "Side by side", "并排比较"],
  ["detection", "scenes/#scene=detection", "Failure detection", "故障检测"],
  ["cap", "scenes/#scene=cap", "CAP"],
  ["two-phase", "./#tour=two-phase", "2PC", "两阶段提交"],
  ["three-phase", "./#tour=three-phase", "3PC", "三阶段提交"],
  ["hashing", "scenes/#scene=hashing", "Hashing", "一致性哈希"],
  ["chord", "./#tour=chord", "Chord"],
  ["erasure", "scenes/#scene=erasure", "Erasure", "纠删码"],
  ["mapreduce", "scenes/#scene=mapreduce", "MapReduce"],
  ["gallery", "./#gallery", "Mistakes", "经典错误"],
]);

/**
 * Fills `#navigation`.
 * @param {string} language
 * @param {string} [current] the id of the place that is shown
 */
export function drawNavigation(language, current) {
  const root = find("#navigation", HTMLElement);
  root.setAttribute("aria-label", language === "zh" ? "主题" : "Topics");
  root.replaceChildren(...PLACES.map(([id, address, en, zh = en]) => {
    const link = make("a", language === "zh" ? zh : en);
    link.href = new URL(address, import.meta.url).href;
    link.dataset.place = id;
    if (id === current) link.setAttribute("aria-current", "page");
    return link;
  }));
  // On a phone the links are one row that scrolls.
  const shown = root.querySelector("[aria-current]");
  if (shown instanceof HTMLElement) root.scrollLeft = shown.offsetLeft - (root.clientWidth - shown.offsetWidth) / 2;
}
