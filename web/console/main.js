// The console: what is shown, and when it is read. The models talk to the store, the views draw them; both know nothing of each other's
// times. Nothing is kept when the tab is closed but the language and the colours.

import { toText } from "./bytes.js";
import { show } from "./dom.js";
import { Cluster } from "./models/cluster.js";
import { Scope } from "./models/scope.js";
import { Session } from "./models/session.js";
import { FIRST_PAGE, parseHash } from "./route.js";
import { services } from "./services.js";
import { read, write } from "./stored.js";
import { en } from "./text/en.js";
import { zh } from "./text/zh.js";
import { pageView } from "./views/page.js";

/** @typedef {'auto' | 'light' | 'dark'} Theme */

/** Milliseconds after which the list that is open is read again: leases end, replicas move. */
const INTERVAL = 5000;

/** @type {Theme[]} */
const THEMES = ["auto", "light", "dark"];

const ROUTES = new Map(services.flatMap((service) => service.pages.map((page) => [page.name, { ...page, service }])));

function currentRoute() {
  const { view, key } = parseHash(location.hash);
  const route = ROUTES.get(view) ?? ROUTES.get(FIRST_PAGE);
  if (!route) throw new Error(`no service has the page ${FIRST_PAGE}`);
  return { access: "root", ...route, key };
}

export class Console {
  constructor() {
    this.changed = this.changed.bind(this);
    const language = read("language") ?? navigator.language;
    this.words = language.startsWith("zh") ? zh : en;
    this.theme = THEMES.find((theme) => theme === read("theme")) ?? "auto";
    this.route = currentRoute();
    this.isDrawing = false;
    /** @type {Map<string, Scope>} */
    this.scopes = new Map();
    /** The keyspace of the page's port. */
    this.home = this.#enter("");
    const keyspace = read("keyspace", "sessionStorage");
    this.scope = keyspace ? this.#enter(keyspace) : this.home;
    this.cluster = new Cluster(this.home.session, this.changed);
    this.home.onLogout = () => this.cluster.forget();
    this.services = services;
    /** @type {Map<string, "loading" | "failed" | Awaited<ReturnType<import('./services.js').Route<any>["load"]>>>} */
    this.modules = new Map();
    /** The open page. @type {import('./services.js').Page<any> | null} */
    this.page = null;
    /** Identifies the path that the page was given last. @type {string | null} */
    this.path = null;
  }

  start() {
    addEventListener("hashchange", () => {
      this.route = currentRoute();
      this.changed();
    });
    setInterval(() => {
      const list = this.page?.list?.();
      if (!document.hidden && !list?.isLoading) void list?.load();
    }, INTERVAL);
    this.cluster.run();
    this.changed();
  }

  /** The scope of the open view. Cluster-wide views use the keyspace of the page's port. */
  get shown() {
    return this.route.access === "keyspace" ? this.scope : this.home;
  }

  /** Why the user may not see the open page, or an empty text. */
  get refusal() {
    const { access } = this.route;
    if (access === "keyspace" || access === "port") return "";
    if (this.cluster.isKeyspacePort) return this.words.onlyKeyspace;
    return access === "root" && !this.cluster.mayAssess ? this.words.denied : "";
  }

  /**
   * The shared texts together with a service's own.
   *
   * @param {import('./services.js').Service<any>} service
   * @returns {any}
   */
  wordsOf({ texts }) {
    return { ...this.words, ...(this.words === zh ? texts.zh : texts.en) };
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
  async logout() {
    const { session } = this.shown;
    const ending = Session.endAll([...this.scopes.values()].map((scope) => scope.api));
    for (const scope of this.scopes.values()) if (scope.session.user !== "") scope.logout();
    const failure = await ending;
    if (failure === "") return;
    session.error = this.words.login.notEnded(failure);
    this.changed();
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
    const page = this.#wantedPage();
    const { key } = this.route;
    const path = key?.join() ?? "";
    if (page === this.page && path === this.path) return;
    if (page !== this.page) {
      this.page?.leave?.();
      page?.enter?.();
    }
    this.page = page;
    this.path = path;
    // A question must not outlive the page that it is about.
    for (const action of Object.values(page?.actions ?? {})) action.withdraw();
    page?.show?.((key && toText(key)) ?? "", key);
    void page?.list?.().load();
  }

  /** Returns null while the page's modules are loaded, or if it may not be shown. */
  #wantedPage() {
    const { route: { name, load }, shown: { api, session, pages }, modules, cluster, changed } = this;
    if (!modules.has(name)) {
      modules.set(name, "loading");
      void load().then((create) => modules.set(name, create), () => modules.set(name, "failed")).then(changed);
    }
    const create = modules.get(name);
    if (typeof create !== "function" || !session.isReady || session.needsLogin || this.refusal) return null;
    const page = pages.get(name) ?? create({ api, session, cluster, changed, console: this });
    pages.set(name, page);
    return page;
  }
}

new Console().start();
