// The gallery of mistakes. It is loaded when it is opened.

import { stories as en } from "../text/stories-en.js";
import { stories as zh } from "../text/stories-zh.js";
import { CHORD } from "./chord.js";
import { COMMIT } from "./commit.js";
import { PAXOS } from "./paxos.js";
import { RAFT } from "./raft.js";
import { ZAB } from "./zab.js";

export const STORIES = [...RAFT, ...PAXOS, ...ZAB, ...COMMIT, ...CHORD];

export const TEXTS = { en, zh };
