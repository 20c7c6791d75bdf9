// Virtual hosts, and one virtual host with its queues.

import { h } from "../../dom.js";
import { formatUsage } from "../../sizes.js";
import { askDeletion, outcome, rowButton } from "../../views/form.js";
import { button, card, detail, loaded, pageLink, problem, table } from "../../views/parts.js";
import { Hosts, OneHost } from "../models/hosts.js";
import { OneQueue } from "../models/queue.js";
import { changeCard, createForm, publishCard } from "./forms.js";
import { queueView, queuesCard } from "./queues.js";

/** @typedef {import('../text.js').Words} Words */
/** @typedef {import('../../services.js').Context} Context */
/** @typedef {import('../models/hosts.js').Host} Host */

/** Rows that are shown at a time. */
const PAGE = 100;

/** @param {Words} words @param {Context} context @param {Hosts} hosts */
function hostsView(words, context, hosts) {
  const { api, list, actions } = hosts;
  const { host: text } = words;
  const { isRoot } = context.session;
  const remove = (/** @type {string} */ name) => {
    const work = () => hosts.change("delete", { name });
    return rowButton(words.delete, name, () => void askDeletion(words, api, actions.remove, text.sureDelete(name), work));
  };
  return card(
    words.vhosts,
    h("p.soft", {}, text.why),
    isRoot && createForm(words, hosts),
    h("div.sticky", { key: "remove" }, outcome(words, actions.remove)),
    loaded(words, list, (all) => {
      const shown = all.slice(0, list.pages * PAGE);
      return [
        all.length === 0 ? h("p", {}, text.empty) : hostsTable(words, context, shown, isRoot ? remove : null),
        shown.length < all.length && button(words.more, () => void list.more()),
      ];
    }),
  );
}

/**
 * A table of virtual hosts, below the reasons why some of them do not serve in full.
 *
 * @param {Words} words
 * @param {Context} context
 * @param {Host[]} hosts
 * @param {((name: string) => import('../../dom.js').Child) | null} action draws the button of a row
 */
function hostsTable(words, { cluster }, hosts, action) {
  const { host: text, queue, verdict } = words;
  const figures = [queue.title, words.message.title, text.connections, queue.consumers, text.size];
  const nameOf = (/** @type {string} */ id) => cluster.known.members.find((member) => member.id === id)?.name ?? id;
  const row = (/** @type {Host} */ host) => ({
    key: host.name,
    cells: [
      label(words, host),
      host.urls.length === 0 ? "–" : h("ul.plain", {}, host.urls.map((url) => h("li", {}, h("code", {}, url)))),
      ...(usageCells(words, host) ?? figures.map(() => "–")),
      host.replicas.map(nameOf).sort().join(", "),
      ...(action ? [action(host.name)] : []),
    ],
  });
  const reasons = hosts.map(({ name, usage }) => usage && [
    problem(words, usage.blocked && text.whyBlocked(name, verdict.causes[usage.blocked] ?? usage.blocked)),
    problem(words, usage.isRestoring ? text.whyRestoring(name) : ""),
  ]);
  const heads = [text.name, text.url, ...figures, words.group.replicas, ...(action ? [""] : [])];
  return [reasons, table(heads, hosts.map(row))];
}

/** @param {Words} words @param {Host} host */
function label({ host: text }, { name, usage }) {
  return [
    pageLink("vhosts", name),
    !usage && [" ", h("span.badge.down", {}, text.silent)],
    Boolean(usage?.blocked) && [" ", h("span.badge.down", {}, text.blocked)],
    usage?.isRestoring && [" ", h("span.badge.warn", {}, text.restoring)],
  ];
}

/** @param {Words} words @param {Host} host */
function usageCells({ locale }, { usage, settings }) {
  if (!usage) return null;
  const counts = [usage.queues, usage.messages, usage.connections, usage.consumers];
  const size = formatUsage(usage.bytes, Number(settings.quota_bytes));
  return [...counts.map((count) => count.toLocaleString(locale)), size];
}

/** @param {Words} words @param {Context} context @param {OneHost} model */
function hostView(words, context, model) {
  const { name, hosts: { list } } = model;
  const host = list.content?.find((one) => one.name === name);
  const summary = () => (host ? hostsTable(words, context, [host], null) : h("p", {}, words.host.missing));
  return detail(
    words,
    { page: "vhosts", title: words.vhosts, name },
    card(words.host.usage, loaded(words, list, summary)),
    queuesCard(words, model),
    host && publishCard(words, model, name),
    host && context.session.isRoot && changeCard(words, model, host.settings),
  );
}

/**
 * The path is empty, `HOST` or `HOST/QUEUE`. Only the name of a queue can contain slashes.
 *
 * @param {Context} context
 * @returns {import('../../services.js').Page<import('../text.js').Words>}
 */
export function hostsPage(context) {
  const { api, changed } = context;
  const hosts = new Hosts(api, changed);
  /** @type {Hosts | OneHost | OneQueue} */
  let model = hosts;
  return {
    // The other models, and so their questions, end with their address.
    actions: hosts.actions,
    list: () => model.list,
    show(path) {
      const [host = "", ...rest] = path.split("/");
      const queue = rest.join("/");
      if (host === "") model = hosts;
      else model = queue === "" ? new OneHost(hosts, changed, host) : new OneQueue(api, changed, host, queue);
    },
    view(words) {
      if (model instanceof OneQueue) return queueView(words, model);
      return model instanceof OneHost ? hostView(words, context, model) : hostsView(words, context, hosts);
    },
  };
}
