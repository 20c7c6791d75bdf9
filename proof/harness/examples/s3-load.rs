//! A load generator that uses little processor time, for local S3 ports. `benches/s3/speed.py` runs it
//! against each server.
//!
//! Objects are numbered. Their keys have 60 bytes, and are spread over 1,000 folders. The result is one line
//! of JSON. A request that fails ends the run with an error, so that no measurement counts refused requests.

use std::error::Error;
use std::io::Read;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_harness::s3::{Client, KEY_ID, List, Request, SECRET};

const USAGE: &str = "usage: s3-load PORT,... create|list|folders
       s3-load PORT,... put|get|delete CLIENTS BYTES OBJECTS SECONDS [PER_SECOND]
       s3-load PORT,... scatter CLIENTS FIRST END
put and delete end after the last object, get begins again. All end after SECONDS; with 0, when standard input does.
scatter puts the objects from FIRST to before END, with 16 bytes and random names.";

const BUCKET: &str = "bench";
const FOLDERS: u64 = 1_000;

/// The multiples of this number are spread evenly, and in no order.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

type Failed = Box<dyn Error + Send + Sync>;

static IS_OVER: AtomicBool = AtomicBool::new(false);
/// The duration of each PUT, GET or DELETE of an object.
static DURATIONS_US: Mutex<Vec<u128>> = Mutex::new(Vec::new());

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let begun = Instant::now();
    match run(&words) {
        Ok(count) => {
            let seconds = begun.elapsed().as_secs_f64();
            let mut durations = DURATIONS_US.lock().expect("no client panics");
            durations.sort_unstable();
            let p99 = durations.get(durations.len() * 99 / 100).unwrap_or(&0);
            let slowest = durations.last().unwrap_or(&0);
            println!(
                r#"{{"count": {count}, "seconds": {seconds}, "p99_us": {p99}, "slowest_us": {slowest}}}"#
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the operation that the command line names. Returns the number of requests that it made, or for a
/// listing the number of entries.
fn run(words: &[String]) -> Result<u64, Failed> {
    let [ports, operation, numbers @ ..] = words else { return Err(USAGE.into()) };
    let ports: Vec<u16> = ports.split(',').map(str::parse).collect::<Result<_, _>>().or(Err(USAGE))?;
    let numbers: Vec<u64> =
        numbers.iter().map(|word| word.parse()).collect::<Result<_, _>>().or(Err(USAGE))?;
    let client = |number: u64| Client::new(ports[number as usize % ports.len()], KEY_ID, SECRET);
    match (operation.as_str(), &numbers[..]) {
        ("create", []) => Ok(client(0).create_bucket(BUCKET).map(|()| 1)?),
        ("list", []) => Ok(client(0).list_all(BUCKET, List::default())?.len() as u64),
        ("folders", []) => {
            let page = client(0).list(BUCKET, List { delimiter: Some("/"), ..List::default() })?;
            Ok(page.folders.len() as u64)
        }
        ("put" | "get" | "delete", &[clients, bytes, objects @ 1..=u64::MAX, seconds, ref rate @ ..])
            if rate.len() <= 1 =>
        {
            std::thread::spawn(move || end_after(seconds));
            let body = (0..251).collect::<Vec<u8>>().repeat(bytes as usize / 251 + 1);
            let (method, next) = (operation.to_uppercase(), AtomicU64::new(0));
            let interval_us = rate.first().and_then(|rate| 1_000_000u64.checked_div(*rate)).unwrap_or(0);
            let load = Load {
                method,
                body: &body[..bytes as usize],
                objects,
                next,
                begun: Instant::now(),
                interval_us,
                name: |number| format!("folder-{:03}/object-{number:042}", number % FOLDERS),
            };
            load.run_all((0..clients).map(client))
        }
        ("scatter", &[clients, first, objects]) => {
            let name =
                |number: u64| format!("{:016x}/object-{number:036}", number.wrapping_mul(GOLDEN_RATIO));
            let method = "PUT".into();
            let begun = Instant::now();
            let load =
                Load { method, body: &[0; 16], objects, next: first.into(), begun, interval_us: 0, name };
            load.run_all((0..clients).map(client))
        }
        _ => Err(USAGE.into()),
    }
}

fn end_after(seconds: u64) {
    match seconds {
        0 => _ = std::io::stdin().read_to_end(&mut Vec::new()),
        _ => std::thread::sleep(Duration::from_secs(seconds)),
    }
    IS_OVER.store(true, Ordering::Relaxed);
}

struct Load<'a> {
    method: String,
    body: &'a [u8],
    objects: u64,
    next: AtomicU64,
    begun: Instant,
    /// The time between two requests of all clients together, or 0 for no limit.
    interval_us: u64,
    name: fn(u64) -> String,
}

impl Load<'_> {
    /// Runs each client on a thread of its own. Returns the number of all requests.
    fn run_all(&self, clients: impl Iterator<Item = Client>) -> Result<u64, Failed> {
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(clients.map(|client| scope.spawn(|| self.run(client))));
            threads.into_iter().map(|thread| thread.join().expect("it does not panic")).sum()
        })
    }

    /// Sends requests through this client until the load ends. Returns their number.
    fn run(&self, mut client: Client) -> Result<u64, Failed> {
        let mut durations = Vec::new();
        let mut buffer = Vec::new();
        while !IS_OVER.load(Ordering::Relaxed) {
            let turn = self.next.fetch_add(1, Ordering::Relaxed);
            if turn >= self.objects && self.method != "GET" {
                break;
            }
            std::thread::sleep(
                Duration::from_micros(turn * self.interval_us).saturating_sub(self.begun.elapsed()),
            );
            let path = format!("/{BUCKET}/{}", (self.name)(turn % self.objects));
            let body = if self.method == "PUT" { self.body } else { &[] };
            let begun = Instant::now();
            let answer = client.send_reusing(&Request::new(&self.method, &path).body(body), buffer);
            durations.push(begun.elapsed().as_micros());
            buffer = answer.inspect_err(|_| IS_OVER.store(true, Ordering::Relaxed))?.body;
            if self.method == "GET" && buffer.len() != self.body.len() {
                return Err(format!("{path} has {} bytes", buffer.len()).into());
            }
        }
        DURATIONS_US.lock().expect("no client panics").extend(&durations);
        Ok(durations.len() as u64)
    }
}
