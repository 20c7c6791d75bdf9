// What a service's `pages.js` exports. A member generates `services.js` from its registry.

import type { Api } from "./api.js";
import type { Child } from "./dom.js";
import type { Console } from "./main.js";
import type { Action } from "./models/action.js";
import type { Cluster } from "./models/cluster.js";
import type { List } from "./models/lists.js";
import type { Session } from "./models/session.js";

export const services: Service<any>[];

/** `Words` are the shared texts together with the service's own. */
export interface Service<Words> {
  /** `menu` is the title of the service's group in the menu. Each page's title has the page's name. */
  texts: Record<"en" | "zh", { menu: string }>;
  pages: Route<Words>[];
  /** For the first page: counters of the members' history. Their rates are summed, unless `isHighest`. */
  charts?: { title: keyof Words; series: string; isHighest?: boolean }[];
  cards?: Card<Words>[];
}

export interface Route<Words> {
  /** The page is at `#NAME` and `#NAME/PATH`. */
  name: string;
  /** Who sees it: a user of the open keyspace, of the port or of the cluster. The default is `root`. */
  access?: "keyspace" | "port" | "cluster" | "root";
  /** Imports the page's modules. The result is called once for each keyspace and login. */
  load(): Promise<(context: Context) => Page<Words>>;
}

export interface Context {
  api: Api;
  session: Session;
  cluster: Cluster;
  console: Console;
  /** Draws the page again. */
  changed(): void;
}

export interface Page<Words> {
  view(words: Words): Child;
  /** What is read after `show`, and then every few seconds. */
  list?(): List<any>;
  /** Their questions are withdrawn when the address changes. */
  actions?: Record<string, Action<any>>;
  enter?(): void;
  /** Called after `enter` and whenever the path changes, with the path as text and as bytes. */
  show?(path: string, key: Uint8Array | null): void;
  leave?(): void;
  /** Called at a logout, to end what goes on while other pages are open. */
  dispose?(): void;
}

/** A card on the first page. */
export interface Card<Words> {
  title: keyof Words;
  /** The page to which the title links. */
  page?: string;
  read?(api: Api): Promise<unknown>;
  /** `answer` is that of `read`, and undefined while there is none. */
  view(words: Words, known: Cluster["known"], answer: any): Child;
}
