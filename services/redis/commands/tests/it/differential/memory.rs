//! Draws all writes to keys near the memory limit, in pipelines, transactions and scripts.
//!
//! Valkey has no limit, and gets only what the engine has not refused. Replies and data must then agree, and
//! [`Measured`] checks the memory at each call. Nothing is evicted, since Valkey would choose other keys.

use std::collections::BTreeSet;

use quorate_protocol::Random;
use quorate_resp::Frame;

use super::compare::{Outcome, Pair, Stop, now_ms};
use super::draw::{Generator, STEPS};
use super::exceptions::{is_drawn, valkey_has_changed};
use super::frames::{is_error, items, items_mut};
use super::grammar::{Grammar, summary};
use super::measured::{Measured, is_refusal};
use super::request::{Method, Request};
use super::search::Options;
use super::servers::{Process, Server};
use super::values::{one_of, pick};

/// Runs the requests in `ARGV`, each of which follows its length. Payloads differ between the servers, so
/// `RESTORE` names a key to dump.
const SCRIPT: &str = "local replies, at = {}, 1
    while ARGV[at] do
        local words = {unpack(ARGV, at + 1, at + ARGV[at])}
        if words[1] == 'RESTORE' then words[4] = redis.call('dump', words[4]) or '' end
        local reply = redis.pcall(unpack(words))
        local err = type(reply) == 'table' and reply.err or ''
        if err:find('OOM') then return reply end
        replies[#replies + 1] = err:find('script') and {err = 'ERR'} or reply
        at = at + 1 + #words
    end
    return replies";

/// Short writes to the large keys, and definite forms of the commands whose drawn forms leave the server a
/// choice. Each repetition puts a new number below 1,000 in the place of `%`.
const LARGE_WRITES: &str = "SETRANGE Packed % x|SETRANGE Text %00 x|SETBIT Text %000 1|APPEND Packed %|\
    SETRANGE new% 50000 x|BITOP OR Result Packed Packed|COPY Text new%|COPY Hash Result REPLACE|DEL Result|\
    HSET Hash % x|HDEL Hash %|LSET List % x|LINSERT List BEFORE % x|LPOP List 2|SREM Set %|ZINCRBY Sorted 7 %|\
    ZREMRANGEBYRANK Sorted 5 25|ZUNIONSTORE new% 2 Sorted Set|SUNIONSTORE Result Set|SORT List ALPHA STORE new%|\
    RENAME Text Result|RENAME Result Text|RESTORE new% 0 Hash|SPOP Set 9999|ZREMRANGEBYLEX Lex - [%|\
    GEORADIUS Geo 13 13 % km STORE new%|GEORADIUSBYMEMBER Geo a % km STORE new%|\
    GEOSEARCHSTORE new% Geo FROMLONLAT 13 13 BYRADIUS % km";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Pipeline,
    Transaction,
    Script,
    PipelineOfScripts,
    TransactionOfScripts,
}

const FORMS: [Form; 5] =
    [Form::Pipeline, Form::Transaction, Form::Script, Form::PipelineOfScripts, Form::TransactionOfScripts];

#[derive(Clone, Copy, PartialEq)]
enum Plant {
    UncountedImages,
    WriteDespiteRefusal,
}

fn script(requests: &[Request]) -> Request {
    let words = requests.iter().flat_map(|it| [it.0.len().to_string()].into_iter().chain(it.0.clone()));
    Request(["EVAL", SCRIPT, "0"].map(String::from).into_iter().chain(words).collect())
}

impl Form {
    /// Returns the requests that execute the commands of one atomic unit.
    fn wrap(self, unit: &[Request]) -> Vec<Request> {
        let body = match self {
            Form::Pipeline => return unit.to_vec(),
            Form::Script | Form::PipelineOfScripts => return vec![script(unit)],
            Form::Transaction => unit.to_vec(),
            Form::TransactionOfScripts => unit.chunks(1).map(script).collect(),
        };
        [vec![Request::new("MULTI")], body, vec![Request::new("EXEC")]].concat()
    }

    /// Returns the reply of each command, given the last reply to a unit.
    fn unwrap(self, reply: Frame) -> Vec<Frame> {
        match self {
            _ if self == Form::Pipeline || is_error(&reply) => vec![reply],
            Form::TransactionOfScripts => items(&reply).iter().flat_map(items).cloned().collect(),
            _ => items(&reply).to_vec(),
        }
    }
}

fn large_keys() -> Vec<Request> {
    let each = |head: &str, element: &str| {
        let elements = (0..1000).map(|at| element.replace('%', &at.to_string()));
        Request::new(&format!("{head}{}", String::from_iter(elements)))
    };
    vec![
        Request::on("SCRIPT LOAD _", SCRIPT),
        Request::new("SETRANGE Packed 60000 x"),
        Request::on("SET Text _", &"x".repeat(130_000)),
        Request::new("GEOADD Geo 13 13 a 14 14 b"),
        Request::new("ZADD Lex 0 1 0 5"),
        each("HSET Hash", &format!(" % {}", "%".repeat(20))),
        each("RPUSH List", " %"),
        each("SADD Set", " %"),
        each("ZADD Sorted", " % %"),
    ]
}

struct Run {
    subject: Measured,
    oracle: Process,
    random: Random,
    plant: Option<Plant>,
    successes: BTreeSet<String>,
    /// The forms that have occurred, with whether they were refused.
    outcomes: BTreeSet<(Form, bool)>,
}

impl Run {
    fn pair(&mut self) -> Pair<'_> {
        let began_ms = self.subject.conditions.time.expiry_ms;
        let mut pair = Pair::new(&mut self.subject, &mut self.oracle, Some(valkey_has_changed));
        pair.began_ms = began_ms;
        pair
    }

    fn sequence(&mut self, fills: &[Request], drawn: &[Request]) -> Outcome {
        self.subject.reset(now_ms());
        self.subject.hides_images = self.plant == Some(Plant::UncountedImages);
        self.oracle.reset(0);
        self.execute(Form::Pipeline, &[&large_keys(), fills].concat())?;
        for chunk in drawn.chunks(3) {
            let used = self.subject.engine.table().memory() as u64;
            self.subject.conditions.memory_limit =
                used.clamp(200_000, 2_000_000) - 1 + pick(&mut self.random, &[0, 50, 5_000, 200_000]);
            let mut commands = chunk.to_vec();
            let lines = [(); 2].map(|()| one_of(&mut self.random, LARGE_WRITES));
            for line in lines.iter().cycle().take(*pick(&mut self.random, &[0, 1, 2, 2, 6, 80])) {
                commands.push(Request::new(&line.replace('%', &self.random.between(1, 999).to_string())));
            }
            commands.rotate_left(self.random.below(chunk.len() as u64) as usize);
            let form = *pick(&mut self.random, &FORMS);
            commands.retain(|it| form != Form::Pipeline || !it.needs_transaction());
            commands.retain(|it| form == Form::Transaction || !it.has("BLOCK"));
            self.execute(form, &commands)?;
            if self.random.percent(30) {
                self.subject.commit();
            }
        }
        self.pair().compare_data()
    }

    fn execute(&mut self, form: Form, commands: &[Request]) -> Outcome {
        let is_pipeline = matches!(form, Form::Pipeline | Form::PipelineOfScripts);
        let units = commands.chunks(if is_pipeline { 1 } else { usize::MAX });
        let requests = Vec::from_iter(units.clone().map(|unit| form.wrap(unit)));
        let mut replies = self.subject.pipeline(&requests.concat()).into_iter();
        for (unit, requests) in units.zip(requests) {
            let ours = Vec::from_iter(replies.by_ref().take(requests.len()));
            let last = ours[requests.len() - 1].clone();
            let is_refused = is_error(&last) && ours.iter().any(is_refusal);
            self.outcomes.insert((form, is_refused));
            if is_refused {
                if self.plant == Some(Plant::WriteDespiteRefusal) {
                    self.subject.call(0, &Request::new("LPOP List"));
                }
                continue;
            }
            let mut theirs = Vec::from_iter(requests.iter().map(|request| self.oracle.call(0, request)));
            let [ours, theirs] = [last, theirs.pop().unwrap()].map(|reply| form.unwrap(reply));
            assert_eq!(ours.len(), theirs.len(), "{form:?}: {ours:?}");
            for ((command, ours), theirs) in unit.iter().zip(ours).zip(theirs) {
                let mut replies = [ours, theirs];
                if command.name() == "spop" {
                    replies.iter_mut().for_each(|reply| items_mut(reply).sort());
                }
                if !is_error(&self.pair().judge(command, replies)?) {
                    self.successes.insert(command.name());
                }
            }
        }
        Ok(())
    }
}

fn check(mut oracle: Process, options: &Options, plant: Option<Plant>) {
    let mut subject = Measured::new(0);
    let mut grammars = Grammar::read_all(&mut oracle);
    grammars.retain(|it| !it.is_in("function") && summary(&mut subject, &it.name).contains("write"));
    let writes = BTreeSet::from_iter(grammars.iter().map(|it| it.name.clone()));
    grammars.retain(is_drawn);
    let allowed = writes.iter().cloned().chain(["exec".into()]).collect();
    let mut generator = Generator { random: Random::new(options.seed), grammars, allowed };
    let random = Random::new(!options.seed);
    let mut run =
        Run { subject, oracle, random, plant, successes: BTreeSet::new(), outcomes: BTreeSet::new() };
    let mut excused = 0;
    let sequences = options.steps / 2 / STEPS as u64;
    for at in 0..sequences {
        let sequence = generator.sequence().expect("there are commands");
        let mut requests = Vec::from_iter(sequence.steps.into_iter().flat_map(|step| step.requests));
        let mut drawn = requests.split_off(sequence.fills);
        drawn.retain(|it| it.method() == Method::Plain && writes.contains(&it.name()));
        match run.sequence(&requests, &drawn) {
            Err(Stop::Differs(text)) => panic!("sequence {at} of seed {} differs:\n{text}", options.seed),
            outcome => excused += u64::from(outcome.is_err()),
        }
    }
    println!("{} writes, {sequences} sequences, {excused} ended at a known difference", writes.len());
    assert!(writes.len() > 90 && excused < sequences / 4);
    assert_eq!(Vec::from_iter(writes.difference(&run.successes)), [""; 0], "these have never succeeded");
    assert_eq!(run.outcomes.len(), 2 * FORMS.len(), "{:?}", run.outcomes);
}

#[test]
fn planted_bugs_are_found() {
    for (plant, finding) in [(Plant::UncountedImages, "uncounted"), (Plant::WriteDespiteRefusal, "differs")] {
        let Some(oracle) = Process::start("VALKEY_SERVER") else { return };
        let options = Options { steps: 5_000, seed: 1, ..Options::default() };
        let panic = std::panic::catch_unwind(|| check(oracle, &options, Some(plant))).unwrap_err();
        assert!(panic.downcast_ref::<String>().is_some_and(|text| text.contains(finding)));
    }
}

mod long {
    use super::*;

    #[test]
    fn near_the_limit_writes_have_valkeys_result_or_none_and_their_memory_is_counted() {
        let Some(oracle) = Process::start("VALKEY_SERVER") else { return };
        check(oracle, &Options::from_environment(), None);
    }
}
