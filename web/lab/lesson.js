// Tells the tours and the stories: a text beside the worlds, and a moment up to which they play.

import { button, find, make } from "./dom.js";
import { first, format } from "./link.js";
import { flags } from "./settings.js";
import { times } from "./stories/story.js";
import { loadTour } from "./tours/tour.js";

/** @import { Show } from "./link.js" */
/** @import { Player } from "./player.js" */
/** @import { Story } from "./stories/story.js" */
/** @import { StoryTexts, Words } from "./text/words.js" */
/** @import { Step } from "./tours/tour.js" */

/**
 * What is told: a step of a tour, or a story with its texts by language. Empty for the visitor's own run.
 * @typedef {{ steps?: Step[], step?: Step, story?: Story, texts?: Record<string, StoryTexts> }} Script
 */

// A step is played within this time, so that nobody has to wait for an election.
const STEP_MS = 4000;
const TOUR_MS = 10_000;
const END_OF_STORIES = 6_000_000;

/** @param {string} selector */
const part = (selector) => find(`#lesson ${selector}`, HTMLElement);

/**
 * @param {Show} show
 * @returns {Promise<Script>}
 */
export async function loadScript(show) {
  if (show.tour) {
    const steps = await loadTour(show.protocol);
    return { steps, step: steps[show.tour - 1] ?? steps.at(-1) };
  }
  const { STORIES, TEXTS } = await import("./stories/index.js");
  const story = STORIES.find(({ id }) => id === show.story);
  if (!story) throw new RangeError(`there is no story "${show.story}"`);
  return { story, texts: TEXTS };
}

export class Lesson {
  /**
   * @param {Player} player
   * @param {Show} show
   * @param {Script} script
   */
  constructor(player, show, script) {
    this.player = player;
    this.show = show;
    this.script = script;
    this.turn = 0;
    const { story, step } = script;
    this.stops = step ? [step.plays[1] * 1000] : [];
    const run = player.runs[0];
    if (story && run) {
      run.reach(END_OF_STORIES);
      this.stops = times(story.moments, run.history.events).map((t) => t ?? END_OF_STORIES);
    }
    this.from = step ? step.plays[0] * 1000 : Math.max(0, (this.stops[0] ?? 0) - 60_000);
    this.isOn = this.stops.length > 0;
    if (this.isOn) this.play(0);
  }

  /** The time that diagram and counters cover: in a tour, the whole step. */
  get period() {
    const { player, from, stops: [until = 0] } = this;
    return this.script.step && player.t >= from ? { since: from, span: until - from } : { since: 0, span: player.span };
  }

  /** Plays up to a moment: forward from the one before, back at once. @param {number} turn */
  play(turn) {
    const { player, stops } = this;
    this.turn = Math.max(0, Math.min(turn, stops.length - 1));
    const before = this.turn ? stops[this.turn - 1] ?? 0 : this.from;
    // What happens at the moment itself must be visible.
    const stop = (stops[this.turn] ?? 0) + 1;
    player.seek(matchMedia("(prefers-reduced-motion: reduce)").matches ? stop : before);
    player.stop = stop;
    player.hurry = (stop - before) / (this.script.story ? STEP_MS : TOUR_MS);
    player.isPlaying = true;
  }

  /** @param {Words} words */
  draw(words) {
    const { show, turn, stops, script: { story, texts, step, steps = [] } } = this;
    const root = find("#lesson", HTMLElement);
    root.hidden = !this.isOn;
    if (!this.isOn) return;
    root.classList.toggle("mistake", Boolean(story));
    root.classList.toggle("begun", turn > 0);
    const text = story && texts?.[words.code]?.[story.id];
    const [title = "", telling = ""] = step?.[words.code] ?? [text?.title, text?.steps[turn]];
    const [at, of] = story ? [turn + 1, stops.length] : [show.tour ?? 1, steps.length];
    part("h2").textContent = title;
    part("#mistake").textContent = text?.mistake ?? "";
    const pieces = telling.replaceAll(" = ", "\u00a0=\u00a0").split("*");
    part("#telling").replaceChildren(...pieces.map((piece, index) => (index % 2 ? make("dfn", piece) : piece)));
    part("#rule").textContent = text?.rule ?? "";
    part("#step").textContent = words.step(at, of);
    part("#steps").replaceChildren(...steps.map((one, index) => Object.assign(make("a"), {
      href: format({ ...show, tour: index + 1 }), title: one[words.code][0], ariaCurrent: one === step ? "step" : null,
    })));
    button("back").disabled = at === 1;
    button("next").disabled = Boolean(story) && at === of;
    button("next").textContent = !story && at === of ? words.free : words.next;
    this.drawGuarantee(words);
    this.drawLink(words);
  }

  /** Which guarantee is broken, as soon as it is. @param {Words} words */
  drawGuarantee(words) {
    const violation = this.player.runs[0]?.history.violation;
    const isBroken = violation && violation.t <= (this.stops[this.turn] ?? 0);
    const name = violation?.property ?? "";
    const text = isBroken ? words.broken(words.properties[name] ?? name) : "";
    if (part("#broken").textContent !== text) part("#broken").textContent = text;
  }

  /** The way out: from a story to the same run without the mistake, from a tour to free play. @param {Words} words */
  drawLink(words) {
    const { show, player, script: { story } } = this;
    const link = find("#exit", HTMLAnchorElement);
    link.textContent = story ? words.sound : words.skip;
    const sound = story && flags({ ...story.settings, plant: undefined });
    const acts = player.runs[0]?.acts ?? [];
    link.href = format(sound ? { ...show, story: undefined, flags: sound, acts, at: this.from } : first(show.protocol));
  }
}
