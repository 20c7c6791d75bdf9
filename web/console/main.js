// The console: what is shown, and when it is read. The models talk to the store, the views draw them; both know nothing of each other's
// times. Nothing is kept when the tab is closed but the language and the colours.

import { toText } from "./bytes.js";
import { show } from "./dom.js";
import { Cluster } from "./models/cluster.js";
import { Scope } from "./models/scope.js";
import { Session } from "./models/session.js";
import { parseHash } from "./route.js";
import { read, write } from "./stored.js";
import { en } from "./text/en.js";
import { zh } from "./text/zh.js";
import { pageView } from "./views/page.js";

/** @typedef {'auto' | 'light' | 'dark'} Theme */

/** Milliseconds after which the list that is open is read again: leases end, replicas move. */
const INTERVAL = 5000;

/** @type {Theme[]} */
const THEMES = ["auto", "light", "dark"];

export class Console {
  constructor() {
    this.changed = this.changed.bind(this);
    const language = read("language") ?? navigator.language;
    this.words = language.startsWith("zh") ? zh : en;
    this.theme = THEMES.find((theme) => theme === read("theme")) ?? "auto";
    this.route = parseHash(location.hash);
    this.isDrawing = false;
    /** @type {Map<string, Scope>} */
    this.scopes = new Map();
    /** The keyspace of the page's port. */
    this.home = this.#enter("");
    const keyspace = read("keyspace", "sessionStorage");
    this.scope = keyspace ? this.#enter(keyspace) : this.home;
    this.cluster = new Cluster(this.home.session, this.changed);
    this.home.onLogout = () => this.cluster.forget();
    /** Identifies the view that was loaded last. A change causes a reload. */
    this.opened = "";
  }

  start() {
    addEventListener("hashchange", () => {
      this.route = parseHash(location.hash);
      this.changed();
    });
    setInterval(() => {
      if (!document.hidden && this.opened !== "" && !this.#list?.isLoading) void this.#list?.load();
    }, INTERVAL);
    this.cluster.run();
    this.changed();
  }

  /** The scope of the open view. Cluster-wide views use the keyspace of the page's port. */
  get shown() {
    const isOfKeyspace = ["keys", "watch", "leases", "users"].includes(this.route.view);
    return isOfKeyspace ? this.scope : this.home;
  }

  /** The list that is open, if one is. */
  get #list() {
    const { leases, users, keyspaces, buckets, objects, access, topics, caches } = this.shown.data;
    const lists = new Map(Object.entries({ leases, users, keyspaces, buckets: this.route.key ? objects.list : buckets, access }));
    if (this.route.view === "caches") return caches.list;
    return this.route.view === "topics" ? topics.list : lists.get(this.route.view);
  }

  /** Draw soon, however often this is called. */
  changed() {
    if (this.isDrawing) return;
    this.isDrawing = true;
    requestAnimationFrame(() => {
      this.isDrawing = false;
      this.#open();
      document.documentElement.lang = this.words.locale;
      document.documentElement.dataset.theme = this.theme;
      show(document.body, pageView(this));
    });
  }

  switchLanguage() {
    this.words = this.words === en ? zh : en;
    write("language", this.words.locale);
    this.changed();
  }

  switchTheme() {
    this.theme = THEMES[(THEMES.indexOf(this.theme) + 1) % THEMES.length] ?? "auto";
    write("theme", this.theme);
    this.changed();
  }

  /**
   * Show another keyspace.
   *
   * @param {string} name empty for that of the page's port
   */
  openKeyspace(name) {
    this.scope.close();
    this.scope = this.#enter(name);
    write("keyspace", name, "sessionStorage");
    location.hash = "#keys";
    this.changed();
  }

  /**
   * Drop what is kept of a deleted keyspace: a new one of the same name has other keys and users.
   *
   * @param {string} name
   */
  forgetKeyspace(name) {
    const scope = this.scopes.get(name);
    scope?.logout();
    this.scopes.delete(name);
    if (scope !== this.scope) return;
    this.scope = this.home;
    write("keyspace", "", "sessionStorage");
  }

  /** Log out of every keyspace: the token for a closed one is good for the whole cluster. */
  logout() {
    for (const scope of this.scopes.values()) if (scope.session.user !== "") scope.logout();
    Session.forgetAll();
  }

  /** @param {string} name */
  #enter(name) {
    const scope = this.scopes.get(name) ?? new Scope(name, this.changed);
    this.scopes.set(name, scope);
    if (!scope.session.isReady) void this.#start(scope);
    return scope;
  }

  /** @param {Scope} scope */
  async #start(scope) {
    while (!scope.session.isReady && this.scopes.get(scope.keyspace) === scope) {
      await scope.session.start();
      if (!scope.session.isReady) await new Promise((done) => setTimeout(done, 1000));
    }
  }

  /** Load a view's data when it is opened, and stop its watches when it is left. */
  #open() {
    const { scope, route } = this;
    const { session } = this.shown;
    if (!session.isReady || session.needsLogin) {
      this.opened = "";
      return;
    }
    const path = route.view !== "keys" && route.key ? (toText(route.key) ?? "") : "";
    const opened = JSON.stringify([scope.keyspace, route.view, session.user, path]);
    if (opened !== this.opened) {
      this.opened = opened;
      this.home.data.objects.open(route.view === "buckets" ? path : "");
      this.home.data.topics.open(route.view === "topics" ? path : "");
      this.home.data.caches.open(route.view === "caches" ? path : "");
      // A question must not outlive the page that it is about.
      const actions = [...this.scopes.values()].flatMap(({ data }) => Object.values(data.actions));
      for (const action of actions) if (action.asked) action.clear();
      this.#read(route.view);
    }
    const key = route.view === "keys" ? route.key : null;
    const { keys } = scope.data;
    if (keys.record?.key.join() !== key?.join()) keys.show(key);
  }

  /** @param {import('./route.js').ViewName} view */
  #read(view) {
    const { live, keys } = this.scope.data;
    if (view === "watch") live.start();
    else live.stop();
    if (view === "keys") void keys.start();
    else keys.stop();
    void this.#list?.load();
  }
}

new Console().start();
