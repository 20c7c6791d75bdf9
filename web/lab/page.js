// The page: what is shown, and what the visitor does. The part of the address after `#` always says what is shown.

import { Controls } from "./controls.js";
import { button, fill, find } from "./dom.js";
import { Lesson, loadScript } from "./lesson.js";
import { DEFAULTS, first, format, parse } from "./link.js";
import { drawNavigation } from "./navigation.js";
import { Player } from "./player.js";
import { Preferences } from "./preferences.js";
import { Simulator } from "./simulator.js";
import { Stage } from "./stage.js";
import { tell } from "./text/words.js";
import { read } from "./tracefile.js";

/** @import { Script } from "./lesson.js" */
/** @import { Show } from "./link.js" */
/** @import { Run } from "./run.js" */

// By then all nodes have started.
const START_US = 60_000;
const USUAL = -4;
// A run of the simulator has the pace of a production network, and needs a closer look.
const CLOSE_UP = -7;
const CLASSROOM_FLAG = "timing.network_min_us=30000";

export class Page {
  constructor() {
    this.preferences = new Preferences();
    this.simulator = new Simulator(this.preferences);
    this.controls = new Controls();
    this.stage = new Stage(this.simulator.makeWorld, {
      onNode: (run, id) => this.act(`${run.history.faces(this.player.t)[id - 1]?.up ? "crash" : "start"} ${id}`),
      onLink: (run, a, b) => this.act(`${run.history.cutsAt(this.player.t).has(`${a}-${b}`) ? "mend" : "cut"} ${a} ${b}`),
    });
    this.player = new Player([]);
    this.show = parse(location.hash);
    this.lesson = new Lesson(this.player, this.show, {});
    /** What was asked for last. Its script or the simulator may still be loading. */
    this.wanted = this.show;
    this.before = performance.now();
    /** What the last frame showed. A page that stands still is not drawn again. */
    this.drawn = "";
    /** What went wrong, until the visitor does something else. */
    this.notice = "";
  }

  /** Shows something else. If that is impossible, it says why, and shows what anybody can see. @param {Show} show */
  async open(show) {
    this.notice = "";
    this.wanted = show;
    if (!this.simulator.canPlay(show) && !await this.simulator.load()) {
      this.wanted = this.show;
      return;
    }
    try {
      const script = show.tour || show.story ? await loadScript(show) : {};
      if (this.wanted !== show) return;
      this.set({ ...show, tour: script.steps && Math.min(show.tour ?? 1, script.steps.length) }, script);
    } catch (error) {
      if (this.wanted !== show) return;
      this.set(DEFAULTS, {});
      this.notice = String(error);
    }
    this.remember();
    this.label();
  }

  /** Shows what the address names. The gallery opens in front of what is shown already. */
  async follow() {
    if (location.hash !== "#gallery") return this.open(parse(location.hash));
    if (this.player.runs.length === 0) await this.open(this.show);
    this.remember();
    const { drawGallery } = await import("./gallery.js");
    const dialog = find("#gallery", HTMLDialogElement);
    drawGallery(this.preferences.words, (story) => {
      dialog.close();
      this.open({ ...DEFAULTS, story });
    });
    dialog.showModal();
  }

  /**
   * @param {Show} show
   * @param {Script} script
   */
  set(show, script) {
    const runs = this.stage.set(show, script.story ?? script.step?.plot);
    this.show = show;
    document.body.classList.toggle("telling", Boolean(show.tour || show.story));
    const { speed } = this.player;
    this.player = new Player(runs, show.at ?? START_US);
    const isFast = show.flags !== undefined && !show.flags.includes(CLASSROOM_FLAG);
    this.player.speed = isFast ? CLOSE_UP : speed <= CLOSE_UP ? USUAL : speed;
    this.player.isPlaying = show.at === undefined;
    this.lesson = new Lesson(this.player, show, script);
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
    const { story, flags, protocol } = this.show;
    drawNavigation(words.code, story ? "gallery" : flags === undefined ? protocol : this.player.runs[0]?.history.protocol);
    this.stage.label(words);
    this.controls.label(this.show, this.player, words);
    this.lesson.draw(words);
    this.resize();
  }

  /** The window or the texts have another size. */
  resize() {
    this.drawn = "";
    this.stage.measure();
    this.draw();
  }

  draw() {
    const { words } = this.preferences;
    this.stage.draw(this.player.t, this.lesson.period, words);
    this.controls.draw(this.player, words, this.notice);
    this.lesson.drawGuarantee(words);
  }

  /** @param {number} now */
  frame(now) {
    const passed = Math.min(now - this.before, 100);
    this.before = now;
    try {
      const isReady = this.player.tick(passed);
      const { t, isPlaying, speed } = this.player;
      const shown = [t, isPlaying, speed, this.notice].join();
      if (isReady && (shown !== this.drawn || this.stage.diagram.isResized)) {
        this.drawn = shown;
        this.draw();
      }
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
    this.drawn = "";
    if (show.tour || show.story) {
      const world = player.runs.length > 1 ? first("all") : { ...DEFAULTS, flags: run.flags };
      this.open({ ...world, acts: run.acts, at: player.t }).then(() => { this.player.isPlaying = true; });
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
      const { flags, at, isSame } = await read(this.simulator.makeWorld, file);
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
    this.resize();
  }

  /** Goes to the next or the previous step. Clicks count while a step is still loading. @param {-1 | 1} by */
  turn(by) {
    const { wanted, lesson } = this;
    if (!wanted.tour) return this.tell(lesson.turn + by);
    const tour = Math.max(1, wanted.tour + by);
    this.open(tour > (lesson.script.steps?.length ?? tour) ? first(wanted.protocol) : { ...wanted, tour });
  }
}
