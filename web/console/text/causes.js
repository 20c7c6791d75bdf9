// The causes of refusals and dropouts, in each language.

/** @type {Record<string, string>} */
export const en = {
  "alarm-corrupt": "the alarm CORRUPT is raised",
  "alarm-nospace": "the alarm NOSPACE is raised",
  "disk-full": "a disk is nearly full",
  "disk-stalled": "a disk hangs",
  "no-master-key": "a master key is missing",
  "not-loaded": "the data are not loaded",
  "port-closed": "no member has the port",
  moved: "the clients have moved",
  importing: "an import is open",
  "replica-failed": "a bug has stopped a replica",
  "short-of-memory": "clients have used up their memory",
  "large-index": "the index nears the limit of its memory",
  "index-full": "the index is full",
  withdrawn: "a replica lacks disk space",
  "at-limit": "the size limit is nearly reached",
};

/** @type {Record<string, string>} */
export const zh = {
  "alarm-corrupt": "出现 CORRUPT 告警",
  "alarm-nospace": "出现 NOSPACE 告警",
  "disk-full": "磁盘将满",
  "disk-stalled": "磁盘无响应",
  "no-master-key": "缺少主密钥",
  "not-loaded": "数据尚未加载",
  "port-closed": "没有成员监听端口",
  moved: "客户端已迁移",
  importing: "导入尚未结束",
  "replica-failed": "程序错误使副本停止",
  "short-of-memory": "客户端已用尽其内存份额",
  "large-index": "索引接近其内存上限",
  "index-full": "索引已满",
  withdrawn: "副本缺少磁盘空间",
  "at-limit": "接近容量上限",
};
