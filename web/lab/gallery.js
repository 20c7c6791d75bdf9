// The list of mistakes from which a visitor picks one.

import { find, make } from "./dom.js";
import { PROTOCOLS } from "./settings.js";
import { STORIES, TEXTS } from "./stories/index.js";
import { nameOf } from "./text/words.js";

/** @import { Words } from "./text/words.js" */

/**
 * @param {Words} words
 * @param {(story: string) => void} pick
 */
export function drawGallery(words, pick) {
  const texts = TEXTS[words.code];
  const shelves = Object.keys(PROTOCOLS).map((protocol) => {
    const shelf = make("section", "", "shelf");
    const stories = STORIES.filter((story) => story.settings.protocol === protocol);
    shelf.append(make("h3", nameOf(words, protocol)), ...stories.map(({ id }) => {
      const item = make("button");
      item.append(make("strong", texts[id]?.title), make("small", texts[id]?.mistake));
      item.addEventListener("click", () => pick(id));
      return item;
    }));
    return shelf;
  });
  find("#gallery .shelves", HTMLElement).replaceChildren(...shelves);
}
