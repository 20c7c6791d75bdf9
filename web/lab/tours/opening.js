// The events of the first step of Raft's tour. Written by `UPDATE_GOLDENFILES=1 node --test web/tests/tours.test.mjs`.

/** @type {(import("../engine.js").TraceEvent & Record<string, unknown>)[]} */
export const OPENING = [
  {"kind":"header","format":"quorate-trace","version":2,"protocol":"raft","seed":"1","nodes":1,"t":0},
  {"t":12280,"node":1,"kind":"start","life":0},
  {"t":12280,"node":1,"kind":"timer","due":692280},
  {"t":12280,"node":1,"kind":"state","role":"follower","round":0,"promised":0,"base":1,"last":1,"durable":0,"commit":1,"applied":1,"log":[]},
  {"t":29426,"node":1,"kind":"role","role":"candidate","round":1},
  {"t":29426,"node":1,"kind":"timer","due":949426},
  {"t":29426,"node":1,"kind":"state","role":"candidate","round":1,"promised":1,"base":1,"last":1,"durable":0,"commit":1,"applied":1,"log":[]},
  {"t":40638,"node":1,"kind":"role","role":"leader","round":1,"leader":1},
  {"t":40638,"node":1,"kind":"timer","due":0},
  {"t":40638,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":2,"durable":1,"commit":1,"applied":1,"log":[{"i":2,"r":1,"by":1,"text":"noop"}]},
  {"t":50054,"node":1,"kind":"commit","first":2,"last":2},
  {"t":50054,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":2,"durable":2,"commit":2,"applied":1,"log":[]},
  {"t":50112,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":2,"durable":2,"commit":2,"applied":2,"log":[]},
  {"t":700000,"node":1,"kind":"request","client":1000,"number":1,"request":{"name":"Put","key":"x","value":"1","text":"Put x=1"}},
  {"t":700100,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":3,"durable":2,"commit":2,"applied":2,"log":[{"i":3,"r":1,"by":1,"text":"Put x=1"}]},
  {"t":711428,"node":1,"kind":"commit","first":3,"last":3},
  {"t":711428,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":3,"durable":3,"commit":3,"applied":2,"log":[]},
  {"t":711728,"node":1,"kind":"state","role":"leader","round":1,"promised":1,"leader":1,"base":1,"last":3,"durable":3,"commit":3,"applied":3,"log":[]},
  {"t":711890,"kind":"reply","client":1000,"number":1,"reply":{"name":"Done","revision":2,"text":"Done at revision 2"}},
  {"t":1100000,"node":1,"kind":"crash","power":false,"down_us":1125899906842624},
  {"t":1400000,"node":1,"kind":"request","client":1000,"number":2,"request":{"name":"Put","key":"y","value":"2","text":"Put y=2"}},
  {"t":1400358,"kind":"reply","client":1000,"number":2,"reply":{"name":"Refused","text":"Refused"}},
];
