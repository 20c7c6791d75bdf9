// The page: what is shown, and what the visitor does. The part of the address after `#` always says what is shown.

import { Controls } from "./controls.js";
import { button, fill, find } from "./dom.js";
import { drawGallery } from "./gallery.js";
import { Lesson } from "./lesson.js";
import { DEFAULTS, format, parse } from "./link.js";
import { Player } from "./player.js";
import { Preferences } from "./preferences.js";
import { Stage } from "./stage.js";
import { tell } from "./text/words.js";
import { read } from "./tracefile.js";

/** @import { World } from "./engine.js" */
/** @import { Show } from "./link.js" */
/** @import { Run } from "./run.js" */

// By then all nodes have started.
const START_US = 60_000;
const USUAL = -4;
// A run of the simulator has the pace of a production network, and needs a closer look.
const CLOSE_UP = -7;
const CLASSROOM_FLAG = "timing.network_min_us=30000";

export class Page {
  /** @param {() => World} makeWorld */
  constructor(makeWorld) {
    this.makeWorld = makeWorld;
    this.preferences = new Preferences();
    this.controls = new Controls();
    this.stage = new Stage(makeWorld, {
      onNode: (run, id) => this.act(`${run.history.faces(this.player.t)[id - 1]?.up ? "crash" : "start"} ${id}`),
      onLink: (run, a, b) => this.act(`${run.history.cutsAt(this.player.t).has(`${a}-${b}`) ? "mend" : "cut"} ${a} ${b}`),
    });
    this.player = new Player([]);
    this.show = parse(location.hash);
    this.lesson = new Lesson(this.player, this.show);
    this.before = performance.now();
    /** What went wrong, until the visitor does something else. */
    this.notice = "";
  }

  /** Shows something else. If that is impossible, it says why, and shows what anybody can see. @param {Show} show */
  open(show) {
    this.notice = "";
    try {
      this.set(show);
    } catch (error) {
      this.set(DEFAULTS);
      this.notice = String(error);
    }
    this.remember();
    this.label();
  }

  /** @param {Show} show */
  set(show) {
    const runs = this.stage.set(show);
    this.show = show;
    document.body.classList.toggle("tour", Boolean(show.tour));
    document.body.classList.toggle("telling", Boolean(show.story));
    const { speed } = this.player;
    this.player = new Player(runs, show.at ?? START_US);
    const isFast = show.flags !== undefined && !show.flags.includes(CLASSROOM_FLAG);
    this.player.speed = isFast ? CLOSE_UP : speed <= CLOSE_UP ? USUAL : speed;
    this.player.isPlaying = show.at === undefined;
    this.lesson = new Lesson(this.player, show);
  }

  /** Writes what is shown into the address. */
  remember() {
    const acts = this.player.runs[0]?.acts ?? [];
    history.replaceState(null, "", format({ ...this.show, acts, at: undefined }));
  }

  /** Writes all texts that do not change with time. */
  label() {
    const { words } = this.preferences;
    fill(words);
    document.title = words.title;
    button("language").textContent = words.language === "English" ? "中文" : "English";
    button("language").lang = this.preferences.other;
    button("theme").textContent = words.themes[this.preferences.theme];
    const { tour, story, flags, protocol } = this.show;
    const shown = tour ? "tour" : story ? "gallery" : flags === undefined ? protocol : this.player.runs[0]?.history.protocol;
    for (const one of document.querySelectorAll("#protocols button")) {
      one.setAttribute("aria-pressed", String(/** @type {HTMLElement} */ (one).dataset.show === shown));
    }
    drawGallery(words, (id) => {
      find("#gallery", HTMLDialogElement).close();
      this.open({ ...DEFAULTS, story: id });
    });
    this.stage.label(words);
    this.controls.label(this.show, this.player, words);
    this.lesson.draw(words);
    this.resize();
  }

  /** The window or the texts have another size. */
  resize() {
    this.stage.measure();
    this.draw();
  }

  draw() {
    const { words } = this.preferences;
    this.stage.draw(this.player.t, this.player.span, words);
    this.controls.draw(this.player, words, this.notice);
    this.lesson.draw(words);
  }

  /** @param {number} now */
  frame(now) {
    const passed = Math.min(now - this.before, 100);
    this.before = now;
    try {
      const isReady = this.player.tick(passed);
      if (isReady) this.draw();
      find("#stage", HTMLElement).setAttribute("aria-busy", String(!isReady));
    } catch (error) {
      // A world has ended. What it was until then can still be looked at.
      this.player.isPlaying = false;
      this.player.seek(Math.min(...this.player.runs.map((run) => run.reached)));
      this.notice = String(error);
      this.draw();
    }
    requestAnimationFrame((next) => this.frame(next));
  }

  // What the visitor does.

  /** @param {string[]} whats */
  act(...whats) {
    const { player, show } = this;
    // A visitor who acts leaves the tour or the story, and continues in the same world.
    const run = player.runs[0];
    if (!run || whats.length === 0) return;
    player.stop = Infinity;
    player.hurry = 0;
    player.act(whats);
    if (show.tour || show.story) {
      this.open({ ...show, tour: undefined, story: undefined, flags: run.flags, acts: run.acts, at: player.t });
      this.player.isPlaying = true;
    }
    this.remember();
  }

  /** Checks what every run is checked for at its end, as if this were the end. */
  judge() {
    const { words } = this.preferences;
    this.player.isPlaying = false;
    const broken = this.player.runs.map((run) => run.judge(this.player.t)).find(Boolean);
    this.notice = (broken && tell(words, { ...broken, world: "consensus" })) || words.kept;
    this.draw();
  }

  /** Shows the run of a trace file. @param {Blob} file */
  async openTrace(file) {
    const { words } = this.preferences;
    try {
      const { flags, at, isSame } = await read(this.makeWorld, file);
      this.open({ ...DEFAULTS, flags, acts: [], at });
      if (!isSame) this.notice = words.otherRelease;
    } catch (error) {
      this.notice = `${words.noTrace} ${error}`;
    }
    this.draw();
  }

  repair() {
    const run = this.player.runs[0];
    if (!run) return;
    const { t } = this.player;
    const nodes = run.history.faces(t).filter((face) => !face.up).map((face) => `start ${face.id}`);
    const links = [...run.history.cutsAt(t)].map((link) => link.split("-").map(Number)).filter(([a = 0, b = 0]) => a < b);
    this.act(...nodes, ...links.map(([a, b]) => `mend ${a} ${b}`));
  }

  /** Cuts all links between these nodes and the others. @param {(number | string)[]} group */
  cutOff(group) {
    const size = this.player.runs[0]?.history.nodes.length ?? 0;
    const others = Array.from({ length: size }, (_, at) => at + 1).filter((id) => !group.includes(id));
    this.act(...group.flatMap((a) => others.map((b) => `cut ${a} ${b}`)));
  }

  /** @param {number} t */
  seek(t) {
    this.notice = "";
    this.player.isPlaying = false;
    this.player.stop = Infinity;
    this.player.seek(t);
  }

  /** @param {-1 | 1} direction */
  step(direction) {
    this.player.stop = Infinity;
    this.player.step(direction, this.preferences.words);
  }

  /** @param {boolean} isPlaying */
  play(isPlaying) {
    this.player.isPlaying = isPlaying;
    this.player.stop = Infinity;
    this.player.hurry = 0;
  }

  /** Plays up to another moment, and shows its text at once. @param {number} turn */
  tell(turn) {
    this.lesson.play(turn);
    this.lesson.draw(this.preferences.words);
    this.stage.measure();
  }

  next() {
    const { show, lesson } = this;
    if (show.story) this.tell(lesson.turn + 1);
    else if (show.tour === 4) this.open(DEFAULTS);
    else this.open({ ...show, tour: (show.tour ?? 0) + 1 });
  }

  back() {
    const { show, lesson } = this;
    if (show.story) this.tell(lesson.turn - 1);
    else this.open({ ...show, tour: (show.tour ?? 2) - 1 });
  }
}
