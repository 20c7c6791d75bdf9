//! Compares categories, random rules, and what they allow of all served commands.

use quorate_protocol::Random;

use super::draw::Generator;
use super::exceptions::{is_drawn, is_listing_denied};
use super::frames::{items, text};
use super::grammar::Grammar;
use super::request::Request;
use super::search::Options;
use super::servers::{Process, Quorate, Server};
use crate::common::show;

const RULES: &str = "on,OFF,nopass,resetpass,>p,>q,<p,#1,reset,clearselectors,+@all,allcommands,nocommands,\
    +@read,+@WRITE,-@slow,+@fast,-@string,-@dangerous,+@pubsub,+@no,+get,-set,+select|0,-select,-select|0,+get|,\
    -xgroup,+xgroup|create,-config|get,+config,+config|no,+config|get|a,allkeys,resetkeys,~*1,%R~?*,%W~?*,\
    %r~[a-l]*,%W~[h-z]*,%X~a,&a*,&b,allchannels,resetchannels,(+@all %R~*),(+@write %W~* &ab),(+get,(on),()";
const REQUESTS: &str = "PUBLISH ab b,SPUBLISH b c,SUBSCRIBE ab b,SSUBSCRIBE c,PSUBSCRIBE a* ab,UNSUBSCRIBE c,\
    CONFIG GET a,CONFIG,CONFIG no,AUTH a,SELECT 0,EVAL_RO s 1 k";

#[test]
fn categories_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut subject = Quorate::new();
    let all = oracle.call(0, &Request::new("ACL CAT"));
    assert_eq!(subject.call(0, &Request::new("ACL CAT")), all);
    let mut findings = Vec::new();
    for category in items(&all).iter().map(text) {
        let request = Request::on("ACL CAT _", &category);
        let replies = [subject.call(0, &request), oracle.call(0, &request)];
        for name in replies.iter().flat_map(items).filter(|name| subject.serves(&text(name))) {
            let is_listed = replies.each_ref().map(|reply| items(reply).contains(name));
            let info = oracle.call(0, &Request::on("COMMAND INFO _", &text(name)));
            if is_listed != [true; 2] && !items(&items(&info)[0]).is_empty() {
                findings.push(format!("{} in @{category}: {}", text(name), is_listed[0]));
            }
        }
    }
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn rules_allow_what_they_allow_in_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut subject = Quorate::new();
    let options = Options::from_environment();
    let mut grammars = Grammar::read_all(&mut oracle);
    grammars.retain(|grammar| subject.serves(&grammar.name));
    let allowed: std::collections::BTreeSet<_> = grammars.iter().map(|it| it.name.clone()).collect();
    let mut requests: Vec<_> = REQUESTS.split(',').map(Request::new).collect();
    let fixed = requests.len();
    // Dummy requests for each served command also cover the commands that are never drawn.
    for name in &allowed {
        requests.extend((0..4).map(|words| Request::new(&(name.replace('|', " ") + &" 1".repeat(words)))));
    }
    grammars.retain(is_drawn);
    let mut generator = Generator { random: Random::new(options.seed), grammars, allowed };
    let mut findings = std::collections::BTreeMap::new();
    let mut compare = |line: &str, words: &Request| {
        let request = Request([Request::new(line).0, words.0.clone()].concat());
        let replies = [subject.call(0, &request), oracle.call(0, &request)].map(|reply| show(&reply));
        if is_listing_denied(words, &replies[0], &replies[1]) {
            return;
        }
        // Redis checks no key at all if it cannot find all of them, as in `PFMERGE` without a source.
        let get_keys = || Request([Request::new("COMMAND GETKEYS").0, words.0.clone()].concat());
        let is_stricter = replies[0].ends_with(" key'") && replies[1] == "OK";
        if replies[0] != replies[1] && !(is_stricter && show(&oracle.call(0, &get_keys())).starts_with('-')) {
            findings.entry(words.word(0).to_lowercase()).or_insert(format!("{request}: {replies:?}"));
        }
    };
    compare("ACL SETUSER reader", &Request::new("+@all %R~*"));
    compare("ACL SETUSER writer", &Request::new("+@all %W~*"));
    let rules: Vec<_> = RULES.split(',').collect();
    for _ in 0..100 {
        for _ in 0..4 {
            let drawn = [(); 2].map(|()| rules[generator.random.next_u64() as usize % rules.len()]);
            compare("ACL SETUSER random", &Request::new(&drawn.join(" ")));
        }
        compare("ACL", &Request::new("LIST"));
        compare("ACL", &Request::new("GETUSER random"));
        requests.extend(generator.sequence().unwrap().steps.into_iter().flat_map(|step| step.requests));
        for user in ["reader", "writer", "random"] {
            requests.iter().for_each(|request| compare(&format!("ACL DRYRUN {user}"), request));
        }
        requests.truncate(fixed);
    }
    assert!(findings.is_empty(), "{findings:#?}");
}
