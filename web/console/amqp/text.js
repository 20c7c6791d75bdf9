// The texts of this folder's pages, in English and Chinese.

/** @typedef {import('../views/parts.js').Words & typeof en} Words */

export const en = {
  vhosts: "Virtual hosts",
  menu: "AMQP",

  host: {
    why: "A virtual host holds exchanges and queues. “default” is the one that clients call “/”, and the first client creates it.",
    empty: "No virtual host was found.",
    missing: "This virtual host does not exist, or you may not use it.",
    name: "Virtual host",
    usage: "Usage",
    url: "URL",
    size: "Size",
    connections: "Connections",
    quota: "Quota",
    silent: "no answer",
    restoring: "restoring",
    blocked: "blocked",
    /** @param {string} name @param {string} why */
    whyBlocked: (name, why) => `The publishers of ${name} are blocked: ${why}.`,
    /** @param {string} name */
    whyRestoring: (name) => `${name} refuses clients until its restore has ended.`,
    create: "Create virtual host",
    change: "Change virtual host",
    whyChange: "Publishers are blocked at the quota. An empty field keeps its value, and 0 sets the default.",
    byDefault: "default",
    /** @param {string} name */
    sureDelete: (name) => `Delete the virtual host ${name} with all its exchanges, queues and messages?`,
  },

  queue: {
    title: "Queues",
    name: "Queue",
    empty: "There are no queues. Clients declare them.",
    denied: "You may not read this.",
    ready: "Ready",
    unacknowledged: "Unacknowledged",
    consumers: "Consumers",
    oldest: "Oldest has waited",
    new: "under a second",
    declared: "Declared as",
    flags: { durable: "durable", exclusive: "exclusive", auto_delete: "auto-delete" },
    arguments: "Arguments",
    defaults: "Defaults",
    previous: "Previous page",
    next: "Next page",
    bindings: "Bindings",
    noBindings: "Only the default exchange routes to this queue.",
    /** @param {string} count */
    moreBindings: (count) => `Only the first ${count} bindings are shown.`,
    purge: "Purge",
    /** @param {string} name @param {string} ready */
    surePurge: (name, ready) => `Discard all ready messages of “${name}”, at present ${ready}? This cannot be undone.`,
    /** @param {string} count */
    purged: (count) => `Messages discarded: ${count}`,
    /** @param {string} name @param {string} messages @param {string} consumers */
    sureDelete: (name, messages, consumers) =>
      `Delete the queue “${name}” (messages: ${messages}, consumers: ${consumers})? This cannot be undone.`,
  },

  message: {
    title: "Messages",
    first: "First messages",
    why: "Looking at messages does not deliver them. They keep their places.",
    empty: "No message is ready.",
    position: "Position",
    redelivered: "redelivered",
    exchange: "Exchange",
    defaultExchange: "default exchange",
    routingKey: "Routing key",
    headers: "Headers",
    body: "Body",
    hex: "The body is hexadecimal",
    badHex: "Write pairs of hexadecimal digits, such as 00 ff.",
    headersHint: "NAME=VALUE, one on each line",
    /** @param {string} line */
    badHeader: (line) => `“${line}” is not a header. Write NAME=VALUE.`,
    publish: "Publish",
    published: "Published.",
    /** @param {string} queue */
    sureToQueue: (queue) => `Publish this message to the queue “${queue}”?`,
    /** @param {string} exchange @param {string} key */
    sureToExchange: (exchange, key) => `Publish this message to the exchange “${exchange}” with the key “${key}”?`,
  },
};

/** @type {typeof en} */
export const zh = {
  vhosts: "虚拟主机",
  menu: "AMQP",

  host: {
    why: "虚拟主机包含交换机和队列。名为 default 的虚拟主机即客户端所用的“/”，由第一个客户端创建。",
    empty: "未找到虚拟主机。",
    missing: "该虚拟主机不存在，或你无权使用。",
    name: "虚拟主机",
    usage: "用量",
    url: "URL",
    size: "大小",
    connections: "连接数",
    quota: "配额",
    silent: "无应答",
    restoring: "正在恢复",
    blocked: "已阻塞",
    whyBlocked: (name, why) => `${name} 的发布者已被阻塞：${why}。`,
    whyRestoring: (name) => `恢复结束前，${name} 会拒绝客户端。`,
    create: "创建虚拟主机",
    change: "修改虚拟主机",
    whyChange: "达到配额时，发布者会被阻塞。留空表示保持不变，0 表示使用默认值。",
    byDefault: "默认",
    sureDelete: (name) => `删除虚拟主机 ${name} 及其所有交换机、队列和消息？`,
  },

  queue: {
    title: "队列",
    name: "队列",
    empty: "没有队列。队列由客户端声明。",
    denied: "你无权读取。",
    ready: "待投递",
    unacknowledged: "未确认",
    consumers: "消费者",
    oldest: "最长等待",
    new: "不到一秒",
    declared: "声明属性",
    flags: { durable: "持久", exclusive: "独占", auto_delete: "自动删除" },
    arguments: "参数",
    defaults: "默认参数",
    previous: "上一页",
    next: "下一页",
    bindings: "绑定",
    noBindings: "只有默认交换机会路由到此队列。",
    moreBindings: (count) => `仅显示前 ${count} 个绑定。`,
    purge: "清空",
    surePurge: (name, ready) => `丢弃“${name}”中所有待投递的消息（目前 ${ready} 条）？此操作无法撤销。`,
    purged: (count) => `已丢弃 ${count} 条消息`,
    sureDelete: (name, messages, consumers) =>
      `删除队列“${name}”（${messages} 条消息，${consumers} 个消费者）？此操作无法撤销。`,
  },

  message: {
    title: "消息",
    first: "队首消息",
    why: "查看消息不会投递它们，它们在队列中的位置不变。",
    empty: "没有待投递的消息。",
    position: "位置",
    redelivered: "重新投递",
    exchange: "交换机",
    defaultExchange: "默认交换机",
    routingKey: "路由键",
    headers: "消息头",
    body: "消息体",
    hex: "消息体为十六进制",
    badHex: "请写成对的十六进制数字，例如 00 ff。",
    headersHint: "名称=值，每行一个",
    badHeader: (line) => `“${line}”不是有效的消息头。请写成 名称=值。`,
    publish: "发布",
    published: "已发布。",
    sureToQueue: (queue) => `将此消息发布到队列“${queue}”？`,
    sureToExchange: (exchange, key) => `以路由键“${key}”将此消息发布到交换机“${exchange}”？`,
  },
};
