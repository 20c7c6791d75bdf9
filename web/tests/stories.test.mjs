// The mistakes of the gallery still happen as they are told. Needs Node.js only.

import assert from "node:assert/strict";
import { test } from "node:test";

import { CONSENSUS, PROTOCOLS } from "../lab/settings.js";
import { STORIES, TEXTS } from "../lab/stories/index.js";
import { times } from "../lab/stories/story.js";
import { LANGUAGES } from "../lab/text/words.js";
import { make, play } from "./module.mjs";

const UNTIL = 6_000_000;

for (const { id, settings, acts, moments, violates } of STORIES) {
  test(`${id}: every step happens, and the guarantee breaks that it names`, () => {
    const { history } = play(settings, acts, UNTIL);
    times(moments, history.events).forEach((t, at) => assert.ok(t !== undefined, `moment ${at + 1} does not happen`));
    assert.equal(history.violation?.property, violates);
  });

  test(`${id}: without the mistake no guarantee breaks`, () => {
    assert.equal(play({ ...settings, plant: undefined }, acts, UNTIL).history.violation, null);
  });

  test(`${id}: each language has a text for every moment`, () => {
    for (const words of Object.values(LANGUAGES)) {
      const story = TEXTS[words.code][id];
      assert.ok(story?.title && story.mistake && story.rule, words.language);
      assert.equal(story.steps.length, moments.length, words.language);
      assert.ok(words.properties[violates], `${violates} in plain words, ${words.language}`);
    }
  });
}

test("each protocol has a mistake, those of consensus three, and each is a planted bug of its own", () => {
  /** @type {unknown[]} */
  const plants = make().ask("plants");
  const known = /** @type {{ name: string, protocols: string[] }[]} */ (plants);
  for (const protocol of Object.keys(PROTOCOLS)) {
    const stories = STORIES.filter(({ settings }) => settings.protocol === protocol);
    const least = /** @type {string[]} */ (CONSENSUS).includes(protocol) ? 3 : 1;
    assert.ok(new Set(stories.map(({ settings }) => settings.plant)).size >= least, protocol);
    for (const { id, settings } of stories) {
      assert.ok(known.find(({ name }) => name === settings.plant)?.protocols.includes(protocol), id);
    }
  }
});
