// The texts of this folder's pages, in English and Chinese.

/** @typedef {import('../views/parts.js').Words & typeof en} Words */

export const en = {
  caches: "Caches",
  menu: "Redis",
  keys: "Keys",
  commands: "Cache commands/s",

  cache: {
    why: "Caches speak Redis’s protocol. Hits and commands are counted by the member that leads.",
    empty: "No cache was found.",
    name: "Cache",
    port: "Port",
    leader: "Leader",
    noLeader: "no leader",
    notListening: "the port is not open on",
    replicas: "Replicas",
    memory: "Memory",
    hitRatio: "Hit ratio",
    commands: "Commands",
    slow: "Slow commands",
    time: "Time",
    duration: "Duration",
    command: "Command",
    client: "Client",
    database: "Database",
    pattern: "Pattern",
    scan: "List keys",
    next: "Next page",
    noKeys: "No key on this page matches.",
    key: "Key",
    type: "Type",
    length: "Length",
    expires: "Expires in",
    value: "Value",
  },

  edit: {
    create: "Create cache",
    change: "Change cache",
    durability: "Durability",
    eviction: "Eviction",
    unchanged: "unchanged",
    renew: "New password",
    incomplete: "incomplete",
    gone: "The cache no longer exists.",
    unfinished: "The cache is incomplete. Create it again, or delete it.",
    /** @param {string} name */
    once: (name) => `Copy the password of ${name} now. It is never shown again.`,
    /** @param {string} name */
    sureRenew: (name) => `Replace the password of ${name}? The old one stops working at once.`,
    /** @param {string} name */
    sureDelete: (name) => `Delete the cache ${name} with all its keys?`,
  },
};

/** @type {typeof en} */
export const zh = {
  caches: "缓存",
  menu: "Redis",
  keys: "键",
  commands: "每秒缓存命令",

  cache: {
    why: "缓存使用 Redis 协议。命中数和命令数由担任领导者的成员统计。",
    empty: "未找到缓存。",
    name: "缓存",
    port: "端口",
    leader: "领导者",
    noLeader: "无领导者",
    notListening: "以下成员未打开端口：",
    replicas: "副本",
    memory: "内存",
    hitRatio: "命中率",
    commands: "命令数",
    slow: "慢命令",
    time: "时间",
    duration: "耗时",
    command: "命令",
    client: "客户端",
    database: "数据库",
    pattern: "匹配模式",
    scan: "列出键",
    next: "下一页",
    noKeys: "本页没有匹配的键。",
    key: "键",
    type: "类型",
    length: "长度",
    expires: "剩余时间",
    value: "值",
  },

  edit: {
    create: "创建缓存",
    change: "修改缓存",
    durability: "持久性",
    eviction: "淘汰策略",
    unchanged: "不变",
    renew: "新密码",
    incomplete: "未完成",
    gone: "该缓存已不存在。",
    unfinished: "该缓存尚未创建完成。请再次创建，或将其删除。",
    once: (name) => `请现在复制 ${name} 的密码。它不会再次显示。`,
    sureRenew: (name) => `更换 ${name} 的密码？旧密码将立即失效。`,
    sureDelete: (name) => `删除缓存 ${name} 及其所有键？`,
  },
};
