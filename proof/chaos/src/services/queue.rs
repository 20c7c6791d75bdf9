//! AMQP: confirmed messages to a fanout exchange, and a consumer of an exclusive queue that is bound to it.
//!
//! The queue `writes` keeps every message until the end. AMQP cannot look a message up, so a read checks
//! that this queue is at least as long as it was after the write.

mod careless;

use quorate_amqp_wire::method::{BasicConsume, QueueBind, QueueDeclare};
use quorate_amqp_wire::{Method, Properties};
use quorate_harness::amqp::{Amqp, Login, short};
use quorate_harness::dial::Dialer;
use quorate_harness::{Cluster, TIMEOUT};

use super::{Client, Placement, Position, Service, Stream, parse_entry};
use crate::careless::Habit;
use crate::history::{Description, Entry, Streaming, WriteId};
use crate::testbed::{Testbed, list};
use crate::{POLL_INTERVAL, Result, retry};

const VIRTUAL_HOST: &str = "chaos";
const EXCHANGE: &str = "amq.fanout";
const QUEUE: &str = "writes";

pub struct Queue {
    dialers: Vec<Dialer>,
}

impl Queue {
    pub fn create(testbed: &Testbed) -> Result<Queue> {
        testbed.operate(&format!("vhost create {VIRTUAL_HOST}"))?;
        // Only applications and `root` may use a virtual host.
        let tls = Some(testbed.tls_of("root", &[]).config());
        let as_root = |dialer| Dialer { tls: tls.clone(), ..dialer };
        let queue = Queue { dialers: testbed.dialers(Cluster::amqp_port).into_iter().map(as_root).collect() };
        retry(TIMEOUT, || {
            let mut amqp = queue.log_in(0)?;
            amqp.declare(QUEUE)?;
            bind(&mut amqp, QUEUE)
        })?;
        Ok(queue)
    }

    fn log_in(&self, member: usize) -> Result<Amqp> {
        Ok(Amqp::dial(&self.dialers[member], Login::External, VIRTUAL_HOST)?)
    }
}

impl Service for Queue {
    fn describe(&self) -> Description {
        let groups = vec![format!("vhost {VIRTUAL_HOST}")];
        Description { name: "amqp", groups, partitions: 1, streaming: Streaming::Live }
    }

    fn connect(&self, member: usize) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.log_in(member)?))
    }

    /// Only the leader of a virtual host reports its metrics.
    fn placement(&self, testbed: &Testbed) -> Result<Option<Placement>> {
        let sample = format!("quorate_amqp_queues{{vhost=\"{VIRTUAL_HOST}\"}}");
        let leads =
            |dialer| Dialer { tls: None, ..dialer }.get("/metrics").is_ok_and(|it| it.contains(&sample));
        let leader = testbed.dialers(Cluster::proxy_port).into_iter().position(leads);
        let listed = testbed.ask("vhost list")?;
        let row = list(&listed["vhosts"]).find(|it| it["name"] == VIRTUAL_HOST).ok_or("it is not listed")?;
        let ids = list(&row["members"]).filter_map(|id| u64::from_str_radix(id.as_str()?, 16).ok());
        Placement::new(leader, ids.filter_map(|id| testbed.member(&id.into())))
    }

    fn store_bulk(&self, _: &Testbed) -> Result<()> {
        careless::store_bulk(self)
    }

    fn misbehave(&self, habit: Habit, member: usize, _: u64) -> Result<()> {
        careless::misbehave(self, habit, member)
    }
}

impl Client for Amqp {
    fn write(&mut self, id: WriteId) -> Result<Position> {
        self.publish(EXCHANGE, "", &Properties::default(), id.to_string().as_bytes())?;
        self.await_confirms()?;
        Ok(vec![self.count(QUEUE)?.into()])
    }

    fn read(&mut self, _: WriteId, at: &Position) -> Result<bool> {
        Ok(i64::from(self.count(QUEUE)?) >= at[0])
    }

    /// Acknowledges nothing, so that a failed attempt can be repeated. An exclusive consumer is refused while
    /// that of such an attempt still holds messages. Each attempt reads up to a marker of its own.
    fn contents(&mut self) -> Result<Vec<Entry>> {
        let marker = declare_exclusive(self)?;
        self.call(BasicConsume { queue: short(QUEUE), exclusive: true, ..Default::default() })?;
        self.put(QUEUE, &marker)?;
        let mut entries = Vec::new();
        loop {
            match self.delivery()?.body {
                body if body == marker.as_bytes() => return Ok(entries),
                body if body.starts_with(b"amq.") => {}
                body => entries.push(parse_entry(0, &body)?),
            }
        }
    }

    fn follow(mut self: Box<Self>, _: &Position) -> Result<Stream> {
        let queue = declare_exclusive(&mut self)?;
        bind(&mut self, &queue)?;
        self.consume(&queue, 100)?;
        self.socket.set_read_timeout(Some(POLL_INTERVAL))?;
        Ok(Box::new(move |_| match self.delivery() {
            Err(failure) if failure.is_timeout() => Ok(Vec::new()),
            Err(failure) => Err(failure.into()),
            Ok(delivery) => {
                self.ack(delivery.tag)?;
                Ok(vec![parse_entry(0, &delivery.body)?])
            }
        }))
    }
}

/// Returns the unique name that the server has chosen. It begins with `amq.`.
fn declare_exclusive(amqp: &mut Amqp) -> Result<String> {
    match amqp.call(QueueDeclare { exclusive: true, ..Default::default() })? {
        Method::QueueDeclareOk(declared) => Ok(declared.queue.to_string()),
        other => Err(format!("not a declaration: {other:?}").into()),
    }
}

fn bind(amqp: &mut Amqp, queue: &str) -> Result<()> {
    amqp.call(QueueBind { queue: short(queue), exchange: short(EXCHANGE), ..Default::default() })?;
    Ok(())
}
