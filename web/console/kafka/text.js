// The texts of this folder's pages, in English and Chinese.

/** @typedef {import('../views/parts.js').Words & typeof en} Words */

export const en = {
  topics: "Topics",
  menu: "Kafka",
  shards: "Shards: ",
  requests: "Kafka requests/s",

  topic: {
    why: "Kafka’s clients write and read these. The size is that of one copy.",
    empty: "There are no topics that you may see.",
    denied: "You have no right to this topic.",
    name: "Topic",
    partitions: "Partitions",
    partition: "Partition",
    records: "Records",
    followed: "follows another cluster",
    size: "Size",
    shard: "Shard",
    start: "First offset",
    end: "Next offset",
    silent: "no answer",
    /** @param {number} partition */
    newest: (partition) => `Newest records of partition ${partition}`,
    noRecords: "The last 20 offsets of this partition have no committed records.",
    recordsDenied: "You may not read the records of this topic.",
    offset: "Offset",
    time: "Time",
    key: "Key",
    value: "Value",
    headers: "Headers",
    groups: "Consumer groups",
    whyGroups: "The lag is the number of records after a group’s committed offsets.",
    noGroups: "There are no consumer groups that you may see.",
    partial: "Some shards do not answer. Their consumer groups are missing here.",
    group: "Group",
    state: "State",
    lag: "Lag",
    offsets: "Offsets",
    pastEnd: "past the end",
    /** @param {string} offset */
    committed: (offset) => `: offset ${offset}, lag `,
  },

  edit: {
    create: "Create topic",
    change: "Change topic",
    settings: "Settings",
    why: "Partitions can only be added. Separate settings with spaces; NAME= restores a default.",
    /** @param {string} text */
    badSetting: (text) => `“${text}” is not a setting. Write NAME=VALUE.`,
    /** @param {string} name */
    sureDelete: (name) => `Delete the topic ${name} with all its records?`,
  },

  reset: {
    verb: "Reset offsets",
    why: "The group must have no members. It is created if it does not exist.",
    to: "To",
    targets: { start: "the start", end: "the end", offset: "the offset" },
    needsOffset: "Enter an offset if you choose “the offset”, and only then.",
    /** @param {string} group @param {string} where @param {string} to */
    sure: (group, where, to) => `Move ${group} to ${to} of ${where}? It will skip or repeat records.`,
  },

  search: {
    title: "Search records",
    text: "Key, value or header contains",
    from: "From offset",
    all: "all",
    verb: "Search",
    next: "Continue the search",
    done: "The search is complete.",
    /** @param {string} found @param {string} read */
    progress: (found, read) => `Matches: ${found}. Records read: ${read}.`,
    /** @param {string} numbers */
    silent: (numbers) => `These partitions do not answer, and are left out: ${numbers}.`,
  },
};

/** @type {typeof en} */
export const zh = {
  topics: "主题",
  menu: "Kafka",
  shards: "分片：",
  requests: "每秒 Kafka 请求",

  topic: {
    why: "Kafka 客户端读写这些主题。大小按一份副本计算。",
    empty: "没有你可以查看的主题。",
    denied: "你没有这个主题的权限。",
    name: "主题",
    partitions: "分区",
    partition: "分区",
    records: "记录",
    followed: "跟随另一个集群",
    size: "大小",
    shard: "分片",
    start: "起始偏移量",
    end: "下一个偏移量",
    silent: "无应答",
    newest: (partition) => `分区 ${partition} 的最新记录`,
    noRecords: "这个分区最后 20 个偏移量中没有已提交的记录。",
    recordsDenied: "你无权读取这个主题的记录。",
    offset: "偏移量",
    time: "时间",
    key: "键",
    value: "值",
    headers: "消息头",
    groups: "消费者组",
    whyGroups: "积压是消费者组已提交的偏移量之后的记录数。",
    noGroups: "没有你可以查看的消费者组。",
    partial: "部分分片没有应答，这里缺少它们的消费者组。",
    group: "组",
    state: "状态",
    lag: "积压",
    offsets: "偏移量",
    pastEnd: "超出末尾",
    committed: (offset) => `：偏移量 ${offset}，积压 `,
  },

  edit: {
    create: "创建主题",
    change: "修改主题",
    settings: "设置",
    why: "分区只能增加。多个设置用空格分隔；NAME= 表示恢复默认值。",
    badSetting: (text) => `“${text}”不是有效的设置。请写成 NAME=VALUE。`,
    sureDelete: (name) => `删除主题 ${name} 及其所有记录？`,
  },

  reset: {
    verb: "重置偏移量",
    why: "消费者组必须没有成员。如果它不存在，则会被创建。",
    to: "目标",
    targets: { start: "开头", end: "末尾", offset: "指定偏移量" },
    needsOffset: "仅在选择“指定偏移量”时填写偏移量，且此时必须填写。",
    sure: (group, where, to) => `将 ${group} 移到 ${where} 的${to}？它将跳过或重复消费记录。`,
  },

  search: {
    title: "搜索记录",
    text: "键、值或消息头包含",
    from: "起始于偏移量",
    all: "全部",
    verb: "搜索",
    next: "继续搜索",
    done: "搜索已完成。",
    progress: (found, read) => `匹配 ${found} 条，已读取 ${read} 条。`,
    silent: (numbers) => `以下分区没有应答，已被跳过：${numbers}。`,
  },
};
