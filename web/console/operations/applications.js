// Applications, and one application with its usage, quotas, grants and credentials.

import { h, save } from "../dom.js";
import { createActions } from "../models/action.js";
import { List } from "../models/lists.js";
import { formatQuota, formatUsage, parseQuota } from "../sizes.js";
import { askDeletion, checkbox, choice, field, form, outcome, rowButton, secretBox } from "../views/form.js";
import { button, card, detail, loaded, pageLink, table } from "../views/parts.js";

/** @typedef {import('./text.js').Words} Words */
/** @typedef {import('../api.js').Answer} Answer */
/** @typedef {import('../views/form.js').Values} Values */
/** @typedef {ReturnType<typeof createModel>} Model */

/** How long a deleted application is kept while the trash is off. */
const KEPT_MS = 24 * 3_600_000;

const COUNTS = /** @type {const} */ (["partitions", "buckets", "connections", "rate"]);
const KINDS = ["topic", "group", "transaction", "bucket", "keyspace", "cache", "vhost"];

/** @param {import('../services.js').Context} context @param {string} name empty for all applications */
function createModel({ api, changed, console }, name) {
  const list = new List(() => (name === "" ? api.call("app/list") : api.change("app/get", { name })), changed);
  const change = (/** @type {string} */ verb, /** @type {object} */ request) =>
    api.change(`app/${verb}`, { name, ...request }).finally(() => list.load());
  const actions = createActions(changed, "create", "quota", "grant", "rotate", "variables");
  return { api, console, name, list, change, actions };
}

/**
 * @param {import('../services.js').Context} context
 * @returns {import('../services.js').Page<import('./text.js').Words>}
 */
export function applicationsPage(context) {
  let model = createModel(context, "");
  return {
    list: () => model.list,
    show(name) {
      model = createModel(context, name);
    },
    leave: () => model.actions.variables.clear(),
    view(words) {
      const { name, list } = model;
      if (name === "") return listCard(words, model);
      const cards = loaded(words, list, ({ application, resources = [] }) => [
        usageCard(words, application, resources),
        [credentialsCard, quotasCard, grantsCard].map((draw) => draw(words, model, application)),
      ]);
      return detail(words, { page: "applications", title: words.applications, name }, cards);
    },
  };
}

/** @param {Words} words @param {Answer} application */
function badges({ app: text }, { state, full }) {
  const badge = h(state === "ready" ? "span.badge.up" : "span.badge.warn", {}, Reflect.get(text.states, state) ?? state);
  return [badge, full && [" ", h("span.badge.down", {}, text.full)]];
}

/** @param {Words} words @param {Model} model */
function listCard(words, { api, console, list, change, actions }) {
  const { app: text } = words;
  const fields = [
    field(text.name, "name", { required: true }),
    field(text.cache, "cache", { placeholder: "64MB" }),
    checkbox(text.adopt, "adopt"),
  ];
  const create = (/** @type {Values} */ value) => {
    const memory = parseQuota(words, value("cache") || "64MB");
    return change("create", { name: value("name"), cache_memory_bytes: memory, adopt: value("adopt") !== "" });
  };
  const row = (/** @type {Answer} */ application) => {
    const { name, logins = [], grants = [], quota = {} } = application;
    const remove = () => change("delete", { name }).then(() => console.forgetKeyspace(name));
    const ask = () => void askDeletion(words, api, actions.create, text.sureDelete(name), remove, KEPT_MS);
    const cells = [pageLink("applications", name), badges(words, application), h("code", {}, logins.join(", "))];
    const bytes = quota.bytes ? formatQuota(quota.bytes) : text.unlimited;
    return { key: name, cells: [...cells, bytes, grants.length, rowButton(words.delete, name, ask)] };
  };
  const heads = [text.name, words.member.state, text.logins, text.quota, text.grants, ""];
  return card(
    words.applications,
    h("p.soft", {}, text.why),
    form(words, actions.create, text.create, fields, create),
    loaded(words, list, ({ applications }) => (applications ? table(heads, applications.map(row)) : h("p", {}, words.group.empty))),
  );
}

/** @param {Words} words @param {Answer} application @param {Answer[]} resources */
function usageCard(words, application, resources) {
  const { app: text } = words;
  const rows = resources.map(({ kind, name, bytes = 0, measured, partitions = "–", trashed }, at) => {
    const amount = kind === "cache" ? text.reserved(formatQuota(bytes)) : formatUsage(Number(bytes));
    const label = [h("code", {}, `${kind}/${name}`), trashed && [" ", h("span.badge", {}, text.trashed)]];
    return { key: String(at), cells: [label, measured ? amount : h("span.badge.down", {}, text.silent), partitions] };
  });
  const stored = resources.filter(({ kind }) => kind !== "cache").reduce((sum, { bytes = 0 }) => sum + Number(bytes), 0);
  return card(
    text.usage,
    h("p.bar", {}, badges(words, application), formatUsage(stored, Number(application.quota?.bytes ?? 0))),
    h("div.scrolls", {}, table([text.resource, text.size, text.partitions], rows)),
  );
}

/** @param {Words} words @param {Model} model @param {Answer} application */
function quotasCard(words, { api, name, change, actions }, { quota = {} }) {
  const { app: text } = words;
  const fields = [
    field(text.bytes, "bytes", { size: 8, placeholder: quota.bytes ? formatQuota(quota.bytes) : text.unlimited }),
    COUNTS.map((count) =>
      field(text[count], count, { type: "number", min: 0, max: 2 ** 32 - 1, placeholder: quota[count] ?? text.unlimited })),
  ];
  const set = async (/** @type {Values} */ value) => {
    // The request replaces all quotas, so the others must be the current ones.
    const wanted = (await api.change("app/get", { name })).application.quota ?? {};
    if (value("bytes")) wanted.bytes = parseQuota(words, value("bytes"));
    for (const count of COUNTS.filter(value)) wanted[count] = Number(value(count));
    return change("set", { quota: wanted });
  };
  return card(
    text.quotas,
    h("p.soft", {}, text.whyQuotas),
    form(words, actions.quota, text.set, fields, set),
    actions.quota.result && h("p.good", { role: "status" }, words.saved),
  );
}

/** @param {Words} words @param {Model} model @param {Answer} application */
function grantsCard(words, { name, change, actions }, { grants = [] }) {
  const { app: text } = words;
  const fields = [
    choice(text.privilege, "privilege", ["read", "write", "admin"]),
    choice(text.kind, "kind", KINDS),
    field(text.pattern, "name", { required: true }),
  ];
  const add = (/** @type {Values} */ value) =>
    change("grant", { grant: { kind: value("kind"), name: value("name"), privilege: value("privilege") } });
  const rows = grants.map((/** @type {Answer} */ grant) => {
    const label = `${grant.kind}/${grant.name}`;
    const ask = () => actions.grant.ask(words.sureRevoke(label, name), words.revoke, () => change("revoke", { grant }));
    return { key: label, cells: [h("code", {}, label), grant.privilege, rowButton(words.revoke, label, ask)] };
  });
  return card(
    text.grants,
    form(words, actions.grant, text.grant, fields, add),
    rows.length > 0 && table([text.resource, text.privilege, ""], rows),
  );
}

/** A line of an env file, quoted only where a shell needs it. @param {{ name: string, value?: string }} variable */
function assignment({ name, value = "" }) {
  return `${name}=${/^[\w@%+=:,./[\]-]*$/u.test(value) ? value : `'${value.replaceAll("'", "'\\''")}'`}\n`;
}

/** @param {Words} words @param {Model} model @param {Answer} application */
function credentialsCard(words, { api, name, change, actions }, { logins = [] }) {
  const { app: text } = words;
  const optional = { placeholder: words.optional };
  const fields = [field(text.host, "host", optional), field(text.caFile, "ca", optional)];
  const readVariables = async (/** @type {Values} */ value) => {
    const { variables = [] } = await api.change("app/environment", { name, host: value("host"), ca_file: value("ca") });
    return variables.map(assignment).join("");
  };
  const rotate = (/** @type {boolean} */ finish) => {
    actions.variables.clear();
    return change("rotate", { finish });
  };
  const next = logins.length > 1
    ? button(text.finish, () => actions.rotate.ask(text.sureFinish(logins[0]), words.revoke, () => rotate(true)))
    : button(text.rotate, () => void actions.rotate.run(() => rotate(false)));
  const file = actions.variables.result;
  const download = button(text.download, () => save([new Blob([file])], `${name}.env`));
  return card(
    text.credentials,
    h("div.bar", {}, h("code", {}, logins.join(", ")), next, logins.length > 1 && h("span.warn", {}, text.rotating)),
    outcome(words, actions.rotate),
    form(words, actions.variables, text.show, fields, readVariables),
    file && secretBox(words, actions.variables, text.secret, file, download),
  );
}
