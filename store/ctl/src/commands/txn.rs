//! `quorate txn`: one transaction, read from standard input in etcdctl's language ([`script`]).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, IsTerminal};
use std::time::Duration;

use clap::Parser;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::quorate;
use quorate_api::topics::PART_PREFIX;
use quorate_client::ClientError;

use super::output::Output;
use super::{Context, del, get, json, put};

mod record;
pub(super) mod script;

/// Run a transaction: compare keys, then run one of two lists of operations
///
/// Standard input has three parts, each ended by an empty line: the comparisons,
/// the operations to run if all comparisons hold, and the operations to run
/// otherwise. For example:
///
///   value("a") = "1"
///   version("b") > "0"
///
///   put a 2
///   get b
///
///   del a --prefix
///
/// Unless the input is a terminal, nothing is sent before it has ended.
///
/// To use several keyspaces, write a line `@NAME`. The lines after it apply to the
/// keyspace NAME, up to the next `@` line or the end of the part. Either all
/// keyspaces carry out the transaction, or none does.
///
/// After a line `@topic/NAME`, each line appends a record to that topic:
///
///   write VALUE [--record-key KEY] [--header NAME=VALUE]... [--partition NUMBER]
///   write --tombstone --record-key KEY
#[derive(Debug, Clone, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Txn {
    /// Prompt for each of the three parts
    #[arg(long, short)]
    interactive: bool,
    /// The commit protocol for a transaction across several keyspaces
    #[arg(long, value_enum, default_value_t = Protocol::Parallel)]
    protocol: Protocol,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Protocol {
    /// Like two-phase, but answers one round of log writes sooner
    Parallel,
    TwoPhase,
    /// Slower, but can finish even if the coordinating keyspace is unavailable
    ThreePhase,
}

/// How long standard input may stay open after the third part, unless `--command-timeout` is given.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of a transaction, by the name of the keyspace or topic.
type Parts = BTreeMap<String, quorate::TransactionPart>;

/// An input line with one operation: `get`, `put` or `del`.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    operation: Operation,
}

#[derive(Debug, clap::Subcommand)]
enum Operation {
    Get(get::Get),
    Put(put::Put),
    Del(del::Del),
}

impl Txn {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let stdin = std::io::stdin();
        let prompts = self.interactive || stdin.is_terminal();
        let mut parts = read(&mut stdin.lock(), prompts)?;
        if !stdin.is_terminal() {
            await_end(context.client.whole_timeout().unwrap_or(END_TIMEOUT))?;
        }
        if parts.keys().any(|keyspace| !keyspace.is_empty()) {
            return commit(context, parts, self.protocol).await;
        }
        let quorate::TransactionPart { compare, success, failure, .. } = parts.remove("").unwrap_or_default();
        let request = pb::TxnRequest { compare, success, failure };
        let answer = context.client.write(&request).await?;
        context.output.show(&answer, text(&answer, context.output))
    }
}

/// Carries out a transaction across keyspaces and topics.
async fn commit(context: &Context, parts: Parts, protocol: Protocol) -> Result<(), ClientError> {
    let part = |(keyspace, part)| quorate::TransactionPart { keyspace, ..part };
    let protocol = match protocol {
        Protocol::Parallel => quorate::CommitProtocol::Parallel,
        Protocol::TwoPhase => quorate::CommitProtocol::TwoPhase,
        Protocol::ThreePhase => quorate::CommitProtocol::ThreePhase,
    };
    let parts = parts.into_iter().map(part).collect();
    let request = quorate::TransactionCommitRequest { parts, protocol: protocol.into(), outcome_only: false };
    let answer = context.client.write(&request).await?;
    let mut out = if answer.succeeded { b"SUCCESS\n".to_vec() } else { b"FAILURE\n".to_vec() };
    let mut all = serde_json::Map::new();
    let mut topics = serde_json::Map::new();
    for quorate::TransactionResult { keyspace, response, positions } in answer.results {
        if let Some(topic) = keyspace.strip_prefix(PART_PREFIX) {
            out.extend(format!("\n@{keyspace}\n").bytes());
            out.extend(positions.iter().map(record::text).flat_map(String::into_bytes));
            topics.insert(topic.to_owned(), positions.iter().map(record::json).collect());
            continue;
        }
        let (name, response) =
            (if keyspace.is_empty() { "default" } else { &keyspace }, response.unwrap_or_default());
        out.extend(format!("\n@{name}\n").bytes());
        out.extend(responses(&response, context.output));
        all.insert(name.to_owned(), json::txn(&response));
    }
    let mut json = serde_json::json!({ "succeeded": answer.succeeded, "keyspaces": all });
    if !topics.is_empty() {
        json["topics"] = topics.into();
    }
    context.output.show(&json, out)
}

fn read(input: &mut dyn BufRead, prompts: bool) -> Result<Parts, ClientError> {
    let mut part = |name: &str| {
        if prompts {
            eprintln!("{name}:");
        }
        part(input)
    };
    let mut parts = Parts::new();
    each(&part("compares")?, &mut parts, |line, is_topic, part| match is_topic {
        true => Err("a topic has no comparisons".into()),
        false => script::compare(line).map(|compare| part.compare.push(compare)),
    })?;
    each(&part("success requests (get, put, del)")?, &mut parts, |line, is_topic, part| match is_topic {
        true => record::parse(line).map(|record| part.success_records.push(record)),
        false => operation(line).map(|op| part.success.push(op)),
    })?;
    each(&part("failure requests (get, put, del)")?, &mut parts, |line, is_topic, part| match is_topic {
        true => record::parse(line).map(|record| part.failure_records.push(record)),
        false => operation(line).map(|op| part.failure.push(op)),
    })?;
    Ok(parts)
}

/// Waits for the end of standard input. Fails at a line that is not empty. The wait is bounded, because a
/// program may keep the input open while it waits for the answer.
fn await_end(timeout: Duration) -> Result<(), ClientError> {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = std::io::stdin().lock().split(b'\n');
        let _ = sender.send(lines.find(|line| !line.as_ref().is_ok_and(|it| it.trim_ascii().is_empty())));
    });
    let why = match receiver.recv_timeout(timeout) {
        Ok(None) => return Ok(()),
        Ok(Some(Ok(line))) => format!(
            "`{}`: it stands after the third part, and each empty line ends a part",
            String::from_utf8_lossy(line.trim_ascii())
        ),
        Ok(Some(Err(error))) => format!("reading the transaction: {error}"),
        Err(_) => format!("standard input is still open {timeout:?} after the third part: close it"),
    };
    Err(ClientError::Input(format!("{why}. Nothing was sent")))
}

/// Reads lines up to an empty line or the end of the input.
fn part(input: &mut dyn BufRead) -> Result<Vec<String>, ClientError> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        let read = input.read_line(&mut line);
        read.map_err(|error| ClientError::Io { what: "reading the transaction".into(), error })?;
        match line.trim() {
            "" => return Ok(lines),
            text => lines.push(text.to_owned()),
        }
    }
}

/// Calls `add(line, is_topic, part)` for each line. A line `@NAME` instead selects the `part` (a keyspace or
/// topic) for the lines after it.
fn each(
    lines: &[String],
    parts: &mut Parts,
    add: fn(&str, bool, &mut quorate::TransactionPart) -> Result<(), String>,
) -> Result<(), ClientError> {
    let mut keyspace = "";
    for line in lines {
        if let Some(name) = line.strip_prefix('@') {
            keyspace = name.trim();
            if keyspace.contains(char::is_whitespace) {
                return Err(ClientError::Input(format!("`{line}`: write `@NAME` on a line of its own")));
            }
            // A name without lines gets a part too, so that the server refuses it if it is unknown.
            if !keyspace.is_empty() {
                parts.entry(keyspace.to_owned()).or_default();
            }
            continue;
        }
        add(line, keyspace.starts_with(PART_PREFIX), parts.entry(keyspace.to_owned()).or_default())
            .map_err(|why| ClientError::Input(format!("`{line}`: {why}")))?;
    }
    Ok(())
}

fn parse_line<T: Parser>(line: &str) -> Result<T, String> {
    let words: Vec<OsString> = script::words(line)?;
    T::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        text.lines().next().unwrap_or("").trim_start_matches("error: ").to_owned()
    })
}

fn operation(line: &str) -> Result<pb::RequestOp, String> {
    let request = match parse_line::<Line>(line)?.operation {
        Operation::Get(get) => Request::RequestRange(get.request()),
        Operation::Put(put) if !put.has_value() => return Err("a put needs a value here".into()),
        Operation::Put(put) => Request::RequestPut(put.request()),
        Operation::Del(del) => Request::RequestDeleteRange(del.request()),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

fn text(answer: &pb::TxnResponse, output: Output) -> Vec<u8> {
    let mut out = if answer.succeeded { b"SUCCESS\n".to_vec() } else { b"FAILURE\n".to_vec() };
    out.extend(responses(answer, output));
    out
}

fn responses(answer: &pb::TxnResponse, output: Output) -> Vec<u8> {
    let mut out = Vec::new();
    for op in &answer.responses {
        out.push(b'\n');
        match &op.response {
            Some(Response::ResponseRange(range)) => {
                range.kvs.iter().for_each(|record| get::append(&mut out, record, output));
            }
            Some(Response::ResponsePut(answer)) => out.extend(put::text(answer, output)),
            Some(Response::ResponseDeleteRange(answer)) => out.extend(del::text(answer, output)),
            Some(Response::ResponseTxn(answer)) => out.extend(text(answer, output)),
            None => {}
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<quorate::TransactionPart, ClientError> {
        read(&mut text.as_bytes(), false).map(|mut parts| parts.remove("").unwrap_or_default())
    }

    #[test]
    fn lines_belong_to_the_keyspace_named_before_them() {
        let text = "value(a) = \"1\"\n@two\nvalue(b) = \"2\"\n\n@two\nput b 3\n@\nput a 2\n\n";
        let text = text.replace("(a)", "(\"a\")").replace("(b)", "(\"b\")");
        let parts = read(&mut text.as_bytes(), false).expect("a transaction");
        let counts: Vec<_> = parts
            .iter()
            .map(|(name, part)| (name.as_str(), part.compare.len(), part.success.len(), part.failure.len()))
            .collect();
        assert_eq!(counts, [("", 1, 1, 0), ("two", 1, 1, 0)]);
    }

    #[test]
    fn three_parts_are_read() {
        let text = "value(\"a\") = \"1\"\n\nput a \"b c\" --lease=1f\nget k --prefix\ndel z\n\nget a\n\n";
        let request = parse(text).expect("a transaction");
        assert_eq!((request.compare.len(), request.success.len(), request.failure.len()), (1, 3, 1));
        let Some(Request::RequestPut(put)) = &request.success[0].request else {
            panic!("{request:?}");
        };
        assert_eq!((put.value.as_ref(), put.lease), (&b"b c"[..], 0x1f));
        // The input may end early: the remaining parts are then empty.
        assert_eq!(parse("\nget a").expect("a transaction").success.len(), 1);
        assert_eq!(parse("").expect("an empty one"), quorate::TransactionPart::default());
    }

    #[test]
    fn mistakes_name_their_line() {
        for (text, word) in [
            ("value(a) = 1\n", "`value(a) = 1`"),
            ("\nput a\n", "needs a value"),
            ("\nwatch a\n", "watch"),
            ("\n@orders put k v\n", "`@orders put k v`"),
            ("\nget a --frobnicate\n", "--frobnicate"),
            ("\nget \"a\n", "quote"),
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
