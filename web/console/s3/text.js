// The texts of this folder's pages, in English and Chinese.

import { counted, number } from "../text/en.js";

/** @typedef {import('../views/parts.js').Words & typeof en} Words */

export const en = {
  buckets: "Buckets",
  access: "Access keys",
  repairs: "Repairs",
  menu: "S3",
  requests: "S3 requests/s",
  volumes: "Volumes",
  /** @param {string} state */
  keysState: (state) => `Access keys: ${state}`,

  bucket: {
    why: "The table shows who has the records of a bucket. The blocks of its objects are in the volumes, on all members.",
    name: "Bucket",
    objects: "Objects",
    size: "Size of all versions",
    settings: "Settings",
    lock: "object lock",
    encryption: "encrypted by default",
    /** @param {string} size */
    quota: (size) => `quota ${size}`,
    create: "Create bucket",
    /** @param {string} name */
    sureDelete: (name) => `Delete the bucket ${name} with its settings? It must be empty.`,
  },

  object: {
    name: "Name",
    modified: "Modified",
    empty: "There are no objects here.",
    marker: "(an object with the folder’s name)",
    files: "Files",
    folder: "Into the subfolder",
    here: "none",
    replace: "Replace",
    upload: "Upload",
    download: "Download",
    start: "Names that begin with",
    find: "Find",
    previous: "Previous page",
    next: "Next page",
    /** @param {number} page */
    page: (page) => `Page ${page}`,
    /** @param {string} key @param {string} bucket */
    sureDelete: (key, bucket) => `Delete ${key} from ${bucket}? Without versioning, it is gone for good.`,
    transfers: "Transfers",
    uploaded: "uploaded",
    downloaded: "downloaded",
    cancelled: "Cancelled.",
    exists: "There is an object of this name. Tick “Replace” to write over it.",
    size: "Size",
    clear: "Clear",
  },

  versions: {
    open: "Details",
    back: "Back to the folder",
    show: "Show versions",
    title: "Versions",
    version: "Version",
    latest: "latest",
    marker: "delete marker",
    metadata: "Metadata",
    type: "Content type",
    headers: "Other headers",
    user: "User metadata",
    tags: "Tags",
    encryption: "Encryption",
    hold: "Legal hold",
    on: "on",
    retention: "Retention",
    /** @param {string} mode @param {string} time */
    until: (mode, time) => `${mode} until ${time}`,
  },

  accessKey: {
    why: "Clients of S3 sign their requests with an access key. A * after a bucket’s name stands for all names that begin so.",
    name: "Name",
    id: "Access key id",
    secret: "Secret",
    created: "Created",
    access: "Access",
    rights: { READ: "read", WRITE: "read and write", ADMIN: "administer" },
    create: "Create access key",
    once: "Copy the secret now. It is never shown again.",
    /** @param {string} name */
    sureDelete: (name) => `Delete the access key ${name}? Its clients are refused from then on.`,
  },

  repair: {
    why: "Members fetch missing and damaged blocks by themselves. Damaged, fetched and swept blocks are counted since a member’s start.",
    unused: "The object store has not been used yet",
    nothing: "Nothing is known to be missing",
    /** @param {string} names */
    silent: (names) => `The blocks of groups without a majority cannot be counted or swept: ${names}.`,
    volumes: "Volumes",
    blocks: "Blocks",
    size: "Size",
    missing: "Missing",
    damaged: "Damaged",
    fetched: "Fetched",
    swept: "Swept",
    state: "State",
    /** @type {Record<"silent" | "older" | "full" | "unusable" | "missing" | "uncounted" | "differing" | "moving", (count: number) => string>} */
    troubles: {
      silent: (count) => `${counted(count, "member", "members")} not answering`,
      older: (count) => `${counted(count, "member", "members")} of an older release`,
      full: (count) => `${counted(count, "member", "members")} full`,
      unusable: (count) => `${counted(count, "disk", "disks")} unusable`,
      differing: (count) => `${counted(count, "member", "members")} with buckets that differ`,
      missing: (count) => `${counted(count, "block", "blocks")} missing`,
      uncounted: (count) => `${counted(count, "member", "members")} not counted`,
      moving: (count) => `${counted(count, "volume", "volumes")} moving`,
    },
    states: {
      ok: "ok",
      silent: "no answer",
      older: "older release",
      stalled: "disk stalls",
      /** @param {string} buckets */
      diverged: (buckets) => `differs from the majority in ${buckets}`,
      /** @param {string} buckets */
      disputed: (buckets) => `no majority agrees on ${buckets}`,
      full: "full",
      uncounted: "may lack more blocks",
      /** @param {string} size */
      takes: (size) => `takes ${size} on the disk`,
      /** @param {string} why */
      unusable: (why) => `disk unusable (${why})`,
      /** @param {number} count */
      unreadable: (count) => counted(count, "failed read", "failed reads"),
      /** @param {number} seconds */
      clock: (seconds) => `clock off by ${seconds} s`,
      /** @param {number} count */
      joining: (count) => `joining ${counted(count, "volume", "volumes")}`,
      /** @param {number} count */
      leaving: (count) => `handing over ${counted(count, "volume", "volumes")}`,
      /** @param {number} percent */
      fetching: (percent) => `fetching (has ${percent} %)`,
      /** @param {number} done @param {number} all */
      scrubbing: (done, all) => `scrubbing (${number.format(done)} of ${number.format(all)})`,
    },
  },

  erasure: {
    title: "Erasure coding",
    why:
      "Sizes are without redundancy. Waiting data is not converted yet, and may be too young for it. " +
      "Degraded data is in volumes that lack fragments, or have a member that does not answer.",
    code: "Code",
    off: "off",
    coded: "Coded",
    waiting: "Waiting",
    degraded: "Degraded",
    rate: "Limit for each member",
    mismatch: "A fragment has differed from its block. Run ",
    /** @param {string} size */
    perSecond: (size) => `${size}/s`,
    /** @param {number} count */
    silent: (count) => `These figures lack ${counted(count, "member", "members")} that did not answer.`,
    /** @param {string[]} codes */
    converting: (codes) => `The conversion from ${codes.join(" and ")} has not ended yet.`,
    /** @param {string} why */
    heldUp: (why) => `The conversion is held up: ${why}.`,
    /** @param {string} why @param {string} names */
    at: (why, names) => `${why} (at ${names})`,
    /** @param {string} code */
    summary: (code) => `Erasure code ${code}`,
    troubles: {
      /** @param {string} size */
      degraded: (size) => `${size} degraded`,
      heldUp: "conversion held up",
      mismatch: "needs a deep scrub",
    },
  },

  share: {
    open: "Share",
    /** @param {string} key */
    title: (key) => `A link to ${key}`,
    why:
      "Your browser signs the link with an access key that may read the object. Deleting the key ends the link.",
    endpoint: "URL of the S3 port",
    hours: "Valid for hours",
    create: "Create link",
    made: "Everybody who has this link can read the object until the link expires.",
    insecure: "Browsers can sign only on pages that are served over HTTPS or from localhost.",
    dots: "No link can lead to this object, because browsers remove . and .. from a path.",
  },
};

/** @type {typeof en} */
export const zh = {
  buckets: "存储桶",
  access: "访问密钥",
  repairs: "修复",
  menu: "S3",
  requests: "每秒 S3 请求",
  volumes: "对象卷",
  keysState: (state) => `访问密钥：${state}`,

  bucket: {
    why: "表中是持有存储桶记录的成员。对象的数据块在卷中，分布于所有成员。",
    name: "存储桶",
    objects: "对象",
    size: "所有版本的大小",
    settings: "设置",
    lock: "对象锁定",
    encryption: "默认加密",
    quota: (size) => `配额 ${size}`,
    create: "创建存储桶",
    sureDelete: (name) => `删除存储桶 ${name} 及其设置？它必须是空的。`,
  },

  object: {
    name: "名称",
    modified: "修改时间",
    empty: "这里没有对象。",
    marker: "（与文件夹同名的对象）",
    files: "文件",
    folder: "放入子文件夹",
    here: "无",
    replace: "覆盖",
    upload: "上传",
    download: "下载",
    start: "名称的开头",
    find: "查找",
    previous: "上一页",
    next: "下一页",
    page: (page) => `第 ${page} 页`,
    sureDelete: (key, bucket) => `从 ${bucket} 删除 ${key}？未开启版本控制时无法恢复。`,
    transfers: "传输",
    uploaded: "已上传",
    downloaded: "已下载",
    cancelled: "已取消。",
    exists: "已有同名对象。勾选“覆盖”可以替换它。",
    size: "大小",
    clear: "清空",
  },

  versions: {
    open: "详情",
    back: "返回文件夹",
    show: "显示版本",
    title: "版本列表",
    version: "版本",
    latest: "最新",
    marker: "删除标记",
    metadata: "元数据",
    type: "内容类型",
    headers: "其他标头",
    user: "用户元数据",
    tags: "标签",
    encryption: "加密",
    hold: "依法保留",
    on: "已开启",
    retention: "保留期",
    until: (mode, time) => `${mode}，至 ${time}`,
  },

  accessKey: {
    why: "S3 客户端用访问密钥为请求签名。存储桶名称后的 * 表示所有以此开头的名称。",
    name: "名称",
    id: "访问密钥 ID",
    secret: "私有密钥",
    created: "创建时间",
    access: "权限",
    rights: { READ: "读", WRITE: "读和写", ADMIN: "管理" },
    create: "创建访问密钥",
    once: "请现在复制私有密钥。它不会再次显示。",
    sureDelete: (name) => `删除访问密钥 ${name}？此后它的客户端将被拒绝。`,
  },

  repair: {
    why: "成员会自行取回缺失和损坏的数据块。损坏、取回和清理的数量从成员启动时算起。",
    unused: "对象存储尚未使用",
    nothing: "没有已知的缺失",
    silent: (names) => `不足多数的组，其数据块无法清点或清理：${names}。`,
    volumes: "卷",
    blocks: "数据块",
    size: "大小",
    missing: "缺失",
    damaged: "损坏",
    fetched: "已取回",
    swept: "已清理",
    state: "状态",
    troubles: {
      silent: (count) => `${count} 个成员没有应答`,
      older: (count) => `${count} 个成员运行旧版本`,
      full: (count) => `${count} 个成员已满`,
      unusable: (count) => `${count} 个磁盘不可用`,
      differing: (count) => `${count} 个成员的存储桶副本不一致`,
      missing: (count) => `缺失 ${number.format(count)} 个数据块`,
      uncounted: (count) => `${count} 个成员尚未清点`,
      moving: (count) => `${count} 个卷正在迁移`,
    },
    states: {
      ok: "正常",
      silent: "没有应答",
      older: "旧版本",
      stalled: "磁盘卡顿",
      diverged: (buckets) => `${buckets} 的副本与多数副本不一致`,
      disputed: (buckets) => `${buckets} 的副本不一致，且无法形成多数`,
      full: "已满",
      uncounted: "可能缺失更多数据块",
      takes: (size) => `占用磁盘 ${size}`,
      unusable: (why) => `磁盘不可用（${why}）`,
      unreadable: (count) => `${number.format(count)} 次读取失败`,
      clock: (seconds) => `时钟偏差 ${seconds} 秒`,
      joining: (count) => `正在加入 ${count} 个卷`,
      leaving: (count) => `正在移交 ${count} 个卷`,
      fetching: (percent) => `正在取回（已有 ${percent} %）`,
      scrubbing: (done, all) => `正在校验（${number.format(done)} / ${number.format(all)}）`,
    },
  },

  erasure: {
    title: "纠删码",
    why: "大小不含冗余。等待中的数据尚未转换，也可能是写入不久。降级的数据所在的卷缺少分片，或有成员没有应答。",
    code: "编码",
    off: "已关闭",
    coded: "已编码",
    waiting: "等待中",
    degraded: "已降级",
    rate: "每个成员的限速",
    mismatch: "有分片与其数据块不一致。请运行 ",
    perSecond: (size) => `${size}/s`,
    silent: (count) => `这些数字不含 ${count} 个没有应答的成员。`,
    converting: (codes) => `从 ${codes.join(" 和 ")} 的转换尚未结束。`,
    heldUp: (why) => `转换受阻：${why}。`,
    at: (why, names) => `${why}（成员 ${names}）`,
    summary: (code) => `纠删码 ${code}`,
    troubles: {
      degraded: (size) => `${size} 已降级`,
      heldUp: "转换受阻",
      mismatch: "需要深度校验",
    },
  },

  share: {
    open: "分享",
    title: (key) => `${key} 的链接`,
    why: "浏览器用有权读取该对象的访问密钥为链接签名。删除该密钥后，链接即失效。",
    endpoint: "S3 端口的 URL",
    hours: "有效小时数",
    create: "创建链接",
    made: "链接过期前，任何持有它的人都能读取该对象。",
    insecure: "浏览器只能在通过 HTTPS 或 localhost 打开的页面中签名。",
    dots: "无法链接到该对象，因为浏览器会去掉路径中的 . 和 ..。",
  },
};
