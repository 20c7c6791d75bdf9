// Prints what happens in a story or a step of a tour, line by line: what one looks at to choose its moments.
//   node web/tests/tell.mjs figure-8
//   node web/tests/tell.mjs raft 5

import { STORIES } from "../lab/stories/index.js";
import { times } from "../lab/stories/story.js";
import { loadTour } from "../lab/tours/tour.js";
import { play } from "./module.mjs";

const [name = "", number] = process.argv.slice(2);
const step = number ? (await loadTour(name))[Number(number) - 1] : undefined;
const story = step ? { ...step.plot, moments: [] } : STORIES.find(({ id }) => id === name);
if (!story) throw new Error(`one of: ${STORIES.map(({ id }) => id).join(", ")}`);

const { history } = play(story.settings, story.acts, (step?.plays[1] ?? 6000) * 1000);
const stops = times(story.moments, history.events);
for (const event of history.events) {
  const { t, kind, node = "", all = [], message, request, reply, ...rest } = event;
  const said = message ?? request ?? reply;
  const what = said ? `${said.name}: ${said.text}` : JSON.stringify(rest);
  const moment = stops.indexOf(t);
  console.log(moment < 0 ? "  " : `${moment + 1}.`, (t / 1000).toFixed(1), kind, node, all.length ? `to ${all}` : "", what);
}
