// The tour of Chord: finding a key without knowing all nodes, while nodes come and go.

import { keyOf } from "../acts.js";
import { sends } from "./tour.js";

/** @import { Plot, Step } from "./tour.js" */

/** The tour begins when the first eight nodes have found their places. @type {Plot} */
const RUN = {
  settings: { protocol: "chord", nodes: 9, seed: 34 },
  acts: [
    "1 start 5", "1 start 6", "1 start 7", "1 start 8", `4200 look-up 5 ${keyOf("apple")}`, `4400 look-up 1 ${keyOf("apple")}`,
    "4800 start 9", "7000 crash 8", `9900 look-up 1 ${keyOf("plum")}`,
  ],
};

/** @type {Step[]} */
export const STEPS = [
  {
    plot: RUN, plays: [3900, 4150],
    ends: "3:3 | 7:2 | 6:5 | 8:9 | 4:5 | 2:0 | 5:6 | 1:10",
    en: ["A ring of hashes", "Forty keys are spread over eight nodes, with no leader and no directory: a *distributed hash table* (DHT). Each node has a *hash*, shown under its number, which is its place on a ring from 0000 to ffff. The next node clockwise is its *successor*, the one before it its *predecessor*. Close nodes are drawn a little apart."],
    zh: ["哈希环", "四十个键分布在八个节点上，没有领导者，也没有中心目录：这是*分布式哈希表*（DHT）。每个节点有一个*哈希值*（写在编号下方），决定它在 0000 到 ffff 这个环上的位置。顺时针的下一个节点是它的*后继*（successor），上一个是*前驱*（predecessor）。挨得太近的节点在图中略微拉开了。"],
  },
  {
    plot: RUN, plays: [4150, 4350],
    happens: [{ kind: "request", key: "9bd6c11a6180901b" }, { kind: "reply", owner: 5 }],
    en: ["Who keeps a key?", "Keys are hashed onto the same ring. “apple” lands at 9bd6, the diamond. A key belongs to the first node clockwise from there: node 5, at af54. So each node keeps the arc of its colour. This is *consistent hashing*. The arcs are uneven, with 0 to 10 keys; *virtual nodes*, under “Hashing”, even that out."],
    zh: ["键归谁保存？", "键也被哈希到同一个环上。“apple”落在 9bd6，即图中的菱形。键归顺时针方向遇到的第一个节点：位于 af54 的节点 5。因此每个节点负责与它同色的那段弧，这就是*一致性哈希*。各段长短不一，少则 0 个键，多则 10 个；*虚拟节点*能让它们更均匀，见“一致性哈希”一节。"],
  },
  {
    plot: RUN, plays: [4385, 4430],
    happens: [{ kind: "request", node: 1 }, sends(1, "Step", { to: 4 })],
    en: ["Shortcuts: the finger table", "Now node 1 looks for “apple”. Going from successor to successor, it would have to ask six nodes. But it has a *finger table*: the first node after half of the ring, after a quarter, after an eighth, and so on. These are nodes 4, 8, 7 and 3. It asks the *closest preceding finger* of the key, node 4."],
    zh: ["捷径：指针表", "现在由节点 1 查找“apple”。如果沿着后继逐个去问，要问六个节点。好在它有一张*指针表*（finger table），记录着半圈、四分之一圈、八分之一圈……之后的第一个节点，即节点 4、8、7、3。它从中挑出*位于键之前且离键最近*的节点 4 去问。"],
  },
  {
    plot: RUN, plays: [4385, 4650],
    happens: [sends(4, "Closer"), sends(1, "Step", { to: 2 }), sends(2, "Owner"), { kind: "reply", owner: 5 }],
    en: ["Each hop halves the way", "Node 4 knows a nearer one, node 2. Node 2 sees that the key lies between itself and its successor, and names node 5. Two *hops* instead of six. Each hop covers about half of the remaining way or more, so a *lookup* among N nodes takes *O(log N)* hops: with a million nodes, about ten on average."],
    zh: ["每一跳，距离减半", "节点 4 知道更近的节点 2。节点 2 发现键正好落在自己和后继之间，于是回答：节点 5。只用了两*跳*，而不是六跳。每一跳大约至少走完剩余距离的一半，所以在 N 个节点中*查找*只需 *O(log N)* 跳：一百万个节点，平均也就十跳左右。"],
  },
  {
    plot: RUN, plays: [4760, 5200],
    happens: [{ kind: "start", node: 9 }, { kind: "successors", node: 9, successors: "1,3" }],
    never: [{ kind: "successors", node: 5 }],
    ends: "3:3 | 7:2 | 6:5 | 8:9 | 4:5 | 2:0 | 5:6 | 9:0 | 1:10",
    en: ["A node joins", "Node 9 has the hash df3b. To *join*, it needs to know just one member, through which it looks up its own place: between nodes 5 and 1. It takes node 1 as its successor. There is no announcement and no vote. In the table, no other node points to it yet."],
    zh: ["新节点加入", "节点 9 的哈希值是 df3b。*加入*时它只需认识任意一个成员，通过它查到自己的位置：在节点 5 和 1 之间。于是它把节点 1 设为后继。不用广播，也不用投票。从表中可以看到，还没有别的节点指向它。"],
  },
  {
    plot: RUN, plays: [5200, 5480],
    happens: [sends(9, "Notify", { to: 1 }), sends(1, "Keys", { to: 9 })],
    ends: "3:3 | 7:2 | 6:5 | 8:9 | 4:5 | 2:0 | 5:6 | 9:9 | 1:1",
    en: ["Only one arc moves", "Node 9 tells its successor that it is there (*notify*). Node 1 hands over the nine keys that now lie in the arc of node 9. The other 31 stay where they are. That is the point of consistent hashing: with *hash mod N*, going from eight nodes to nine would move about eight keys of every nine."],
    zh: ["只有一段弧需要迁移", "节点 9 向后继报到（*notify*）。节点 1 把现在落在节点 9 区间内的九个键交给它，其余 31 个键原地不动。这正是一致性哈希的意义：如果用*哈希取模*，从八个节点扩到九个，大约九分之八的键都得搬家。"],
  },
  {
    plot: RUN, plays: [5850, 6700],
    happens: [sends(5, "Query"), { kind: "successors", node: 5, successors: "9,1" }, { kind: "fingers", node: 4, fingers: "2,5,9,3" }],
    en: ["The ring repairs itself", "The small dots never stop. Every node keeps asking its successor: “Who is your predecessor?” That is how node 5 discovers node 9, and makes it its successor: *stabilization*. Fingers are refreshed in the same patient way (*fix fingers*). An old finger only makes a lookup slower; the successors make it correct."],
    zh: ["环会自我修复", "小圆点从不停歇：每个节点都在定期问后继“你的前驱是谁？”节点 5 就这样发现了节点 9，并把它设为新的后继，这叫*稳定化*（stabilization）。指针表也会定期刷新（*fix fingers*）。指针过时只会让查找变慢，查找是否正确取决于后继。"],
  },
  {
    plot: RUN, plays: [6950, 7400],
    happens: [{ kind: "crash", node: 8 }],
    never: [{ kind: "successors", node: 6 }],
    en: ["A node fails", "Node 8 crashes without a word, and its arc turns grey. Node 6 still takes it for its successor. If that were the only node ahead that it kept track of, the ring could break here. So each node keeps a *successor list*. That of node 6 is 8, 4."],
    zh: ["节点发生故障", "节点 8 悄无声息地崩溃了，它的那段弧变成灰色。节点 6 仍把它当作后继。如果节点 6 只记得这一个后继，环就可能在这里断开。所以每个节点都维护一份*后继列表*，节点 6 的是 8、4。"],
  },
  {
    plot: RUN, plays: [7800, 9850],
    happens: [{ kind: "successors", node: 6, successors: "4,2" }, { kind: "predecessor", node: 4, predecessor: 6 }],
    en: ["The gap closes", "After a *timeout*, node 6 drops node 8 and goes on to node 4, which takes over the arc. The other nodes replace their fingers one by one. The ring survives such coming and going (*churn*) as long as no node loses its whole successor list at once."],
    zh: ["缺口合拢", "*超时*之后，节点 6 放弃节点 8，改以节点 4 为后继，节点 4 接管了那段弧。其他节点也陆续更新指针。只要没有哪个节点的后继列表同时全部失效，环就经得起节点的频繁进出（*churn*）。"],
  },
  {
    plot: RUN, plays: [9870, 10200],
    happens: [{ kind: "request", key: "55bca6630c8176bc" }, { kind: "reply", owner: 4 }],
    ends: "3:3 | 7:2 | 6:5 | 4:5 | 2:0 | 5:6 | 9:9 | 1:1",
    en: ["Chord finds keys, it does not save them", "“plum”, at 55bc, lies in the arc that node 8 had. The lookup now ends at node 4, as it should. But node 4 still has only its own five keys: the nine of node 8 are gone. Chord does the *routing*. To keep data, a store adds *replication*, for example copies on the next few successors."],
    zh: ["Chord 只管找，不管存", "“plum”位于 55bc，原属节点 8 的区间。现在查找正确地落到了节点 4。但节点 4 仍然只有自己的五个键，节点 8 的九个键已经丢失。Chord 只负责*路由*；要保住数据，存储系统还得加上*复制*，比如在后面几个后继上各存一份副本。"],
  },
];
