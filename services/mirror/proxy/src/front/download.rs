//! A request on an origin's port: whether the cache or the origin answers it.
//!
//! The cache needs a *probe*, a request for the file's first bytes, to identify the file. A probe is not the
//! client's request, so it neither grants nor refuses that. The origin always gets the client's own range:
//!
//! | the URL | first | then |
//! |---|---|---|
//! | may work only once | the client's request, whose body stays unread | the probe, if the answer can be cached |
//! | has no token, or is repeatable | the probe | the client's request as a HEAD and with `If-None-Match`, and its last byte |
//!
//! The cache answers only if both agree. Always sending the client's request first would be simpler, but an
//! unread body costs the origin a connection and a TCP window, which is more than most cached files save.

mod relay;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use hyper::body::Incoming;
use quorate_mirror::{File, FileId};

use super::density::{Density, MIN_FETCHING_BYTES};
use super::port::Visitor;
use super::probe::{self, Probed};
use super::reading::{Reading, Stop};
use super::repeatable::{self, NO_FILE};
use super::reply::{Refusal, Reply};
use super::suspects::{Fault, Key, Suspects};
use super::trickle::Trickle;
use crate::audit::Audited;
use crate::node::Node;
use crate::origin::{Answer, Origins, Question};
use crate::settings::OriginPort;
use crate::source::Source;
use crate::web::bypass::Bypass;
use crate::web::identity::{self, PROBE_BYTES};
use crate::web::range::Selection;
use crate::web::url::Url;
use crate::web::{headers, range, target};

/// How much later than expected a probe's answer may be while the client's own is waiting. An origin that
/// serves one request at a time would never answer.
const PROBE_GRACE: Duration = Duration::from_secs(3);

pub struct Downloads {
    pub(super) node: Arc<Node>,
    pub(super) origins: Arc<Origins>,
    pub(super) origin: Url,
    pub(super) address: SocketAddr,
    registries: Vec<String>,
    /// This port's entry in `Via`.
    via: String,
    allows_post: bool,
    has_path_tokens: bool,
    density: Density,
    suspects: Suspects,
}

/// One request of a client.
struct Download<'a> {
    port: &'a Downloads,
    asked: Question,
    host: &'a str,
    key: Key,
    reply: &'a mut Reply,
    /// The origin's answer to `asked`, unread.
    own: Option<Answer>,
    /// Much of the file around this short range has been asked for.
    is_dense: bool,
    /// The origin was too busy for the probe, perhaps because `own` had its only connection.
    is_probe_due: bool,
}

impl Drop for Download<'_> {
    fn drop(&mut self) {
        if self.is_probe_due {
            repeatable::add_if_probed(self.port, self.asked.clone());
        }
    }
}

/// How an attempt to use the cache has ended.
enum Attempt {
    Answered,
    /// There is no reason if the origin's answer is not a file, or is a small one.
    Relay(Option<Bypass>),
}

impl From<Bypass> for Attempt {
    fn from(reason: Bypass) -> Attempt {
        Attempt::Relay(Some(reason))
    }
}

impl Downloads {
    pub fn new(node: Arc<Node>, origins: Arc<Origins>, port: OriginPort) -> Downloads {
        let OriginPort { address, url: origin, registries, allows_post, has_path_tokens } = port;
        let via =
            format!("1.1 quorate-{}", identity::short_hash(&format!("{} {address}", node.config.own.id.0)));
        Downloads {
            node,
            origins,
            origin,
            address,
            registries,
            via,
            allows_post,
            has_path_tokens,
            density: Density::default(),
            suspects: Suspects::default(),
        }
    }

    /// Translates a client's request into that for the origin.
    pub(super) fn question(&self, target: &str, request: &HeaderMap) -> Result<Question, Refusal> {
        if headers::items(request, "via").contains(&self.via) {
            return Err(Refusal::new(
                StatusCode::LOOP_DETECTED,
                "this mirror is its own origin: see --origin",
            ));
        }
        if target::registry(target).is_some_and(|it| !self.registries.contains(&it)) {
            return Err(Refusal::new(
                StatusCode::NOT_FOUND,
                "this port stands for another registry: see --origin",
            ));
        }
        let mut asked = Question::new(self.origin.clone(), headers::for_origin(request));
        asked.url.target += &target::for_origin(target);
        // Ask for no compression, so that ranges, sizes and digests all refer to the same bytes.
        headers::set(&mut asked.headers, "accept-encoding", "identity");
        if let Ok(via) = HeaderValue::from_str(&self.via) {
            asked.headers.append("via", via);
        }
        Ok(asked)
    }

    pub(super) async fn serve(
        &self,
        head: &Parts,
        body: Incoming,
        host: &str,
        visitor: &Visitor,
        reply: &mut Reply,
    ) -> Result<(), Refusal> {
        let mut asked = self.question(&head.uri.to_string(), &head.headers)?;
        if headers::logs_connection_in(&head.headers) {
            visitor.dedicated.get_or_init(Arc::default);
        }
        asked.dedicated = visitor.dedicated.get().cloned();
        let key = Key::new(visitor.address, &asked);
        let mut download =
            Download { port: self, asked, host, key, reply, own: None, is_dense: false, is_probe_due: false };
        match head.method {
            Method::GET => download.get().await,
            Method::HEAD => download.head().await,
            Method::POST if self.allows_post || target::reads_by_post(&head.uri.to_string()) => {
                download.post(body).await
            }
            Method::POST => {
                let why = "a POST may write at the origin: to pass it on, add ,allow-post to --origin";
                Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, why).with("allow", "GET, HEAD"))
            }
            _ => Err(Refusal::of_method(if self.allows_post { "GET, HEAD, POST" } else { "GET, HEAD" })),
        }
    }
}

impl Download<'_> {
    async fn ask(&self, method: Method, question: Question) -> Result<Answer, Refusal> {
        let Downloads { origins, origin, .. } = self.port;
        let mut answer = origins.ask(origin, method, question).await.map_err(Refusal::of_origin)?;
        headers::lead_back(&mut answer.headers, &answer.reached.url, origin, self.host);
        Ok(answer)
    }

    async fn head(&mut self) -> Result<(), Refusal> {
        let mut answer = self.ask(Method::HEAD, self.asked.clone()).await?;
        // A redirect may lead to a URL that is signed for GET only.
        if answer.status == StatusCode::FORBIDDEN && answer.reached.url != self.asked.url {
            answer = self.ask(Method::GET, probe::question(&self.asked)).await?;
            if let Some(size) = probe::size(&answer) {
                self.reply.headers = headers::of_file(&answer.headers);
                return self
                    .reply
                    .select(range::select(&self.asked.headers, &answer.headers, size), size)
                    .map(drop);
            }
            if answer.status != StatusCode::OK {
                answer = self.ask(Method::GET, self.asked.clone()).await?;
            }
        }
        self.reply.status = answer.status;
        self.reply.headers = answer.headers;
        Ok(())
    }

    async fn get(&mut self) -> Result<(), Refusal> {
        self.port.suspects.admit(self.key, &self.asked.headers)?;
        let result = match self.try_cache().await {
            Ok(Attempt::Relay(reason)) => self.relay(reason).await,
            other => other.map(drop),
        };
        if let Some(fault) = result.as_ref().err().and_then(|refusal| refusal.fault) {
            self.port.node.counters.wrong_digests.add((fault == Fault::WrongDigest).into());
            self.port.suspects.add(self.key, fault, self.reply);
        }
        result
    }

    async fn try_cache(&mut self) -> Result<Attempt, Refusal> {
        if let Some(reason) = self.bypass() {
            return Ok(reason.into());
        }
        let node = &self.port.node;
        let known = tokio::time::timeout(repeatable::TIMEOUT, repeatable::find(node, &self.asked)).await;
        let mut known = known.ok().flatten();
        if let Some(range) = range::requested(&self.asked.headers) {
            known.take_if(|file| *file == NO_FILE);
            self.is_dense = range.end - range.start < MIN_FETCHING_BYTES
                && self.port.density.is_dense_with(&self.asked.url, &range);
            if self.is_wasteful(known, &range) {
                return Ok(Bypass::ShortRange.into());
            }
        }
        let mut limit = Duration::MAX;
        if known.is_none() && self.may_work_only_once() {
            let began = Instant::now();
            let own = self.ask(Method::GET, Question { may_stay_unread: true, ..self.asked.clone() }).await?;
            limit = 2 * began.elapsed() + PROBE_GRACE;
            let verdict = self.is_worth_a_probe(&own);
            self.own = Some(own);
            if verdict != Ok(true) {
                return Ok(Attempt::Relay(verdict.err()));
            }
        }
        let began = Instant::now();
        let answer =
            match tokio::time::timeout(limit, self.ask(Method::GET, probe::question(&self.asked))).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(refusal)) if self.own.is_none() => return Err(refusal),
                _ => {
                    self.is_probe_due = true;
                    return Ok(Bypass::ProbeFailed.into());
                }
            };
        if answer.status != StatusCode::PARTIAL_CONTENT {
            return Ok(self.without_probe(answer));
        }
        match Probed::read(answer, began).await {
            Some(probed) => self.serve_probed(probed, known).await,
            None => Ok(Bypass::ProbeFailed.into()),
        }
    }

    /// Returns whether the request may hold a token, which may be spent or expire.
    fn has_token(&self) -> bool {
        self.has_token_in_url() || !headers::credentials(&self.asked.headers).is_empty()
    }

    fn has_token_in_url(&self) -> bool {
        self.port.has_path_tokens || self.asked.url.target.contains('?')
    }

    /// Clients send the same password or bearer token with every request, so a probe cannot spend those.
    fn may_work_only_once(&self) -> bool {
        let is_reusable = |(name, value): &(&str, &[u8])| {
            *name == "authorization" && (value.starts_with(b"Basic ") || value.starts_with(b"Bearer "))
        };
        !identity::is_blob(&self.asked.url)
            && (self.has_token_in_url() || !headers::credentials(&self.asked.headers).iter().all(is_reusable))
    }

    fn bypass(&self) -> Option<Bypass> {
        if self.asked.dedicated.is_some() {
            Some(Bypass::ConnectionLogin)
        } else if identity::signs_range(&self.asked.headers, &self.asked.url) {
            Some(Bypass::SignedRange)
        } else if self.asked.headers.contains_key("range") && self.port.suspects.has_changed(self.key) {
            // The ETag may differ among the origin's servers, and this answer would be cut too.
            Some(Bypass::PiecesFailed)
        } else {
            Bypass::of_request(&self.asked.headers)
        }
    }

    /// Returns true if a range is too short to be worth the pieces that it would fetch.
    fn is_wasteful(&self, file: Option<FileId>, range: &Range<u64>) -> bool {
        let is_cached = |id| self.port.node.has_pieces(File { id, size: range.end }, &range::pieces(range));
        range.end - range.start < MIN_FETCHING_BYTES && !self.is_dense && !file.is_some_and(is_cached)
    }

    fn is_worth_a_probe(&self, own: &Answer) -> Result<bool, Bypass> {
        if !own.status.is_success() {
            return Ok(false);
        }
        let (given, size) = own.extent().ok_or(Bypass::NoRanges)?;
        if size <= PROBE_BYTES {
            return Ok(false);
        }
        let has = |name| self.asked.headers.contains_key(name);
        if own.status == StatusCode::OK && has("range") && !has("if-range") {
            return Err(Bypass::NoRanges);
        }
        probe::identify(&self.port.origin, &self.asked, own, &[], size)?;
        if given != (0..size) && self.is_wasteful(None, &given) { Err(Bypass::ShortRange) } else { Ok(true) }
    }

    /// Handles a probe that got no range. Its answer stands for the client's only if `Range` cannot have
    /// caused it.
    fn without_probe(&mut self, answer: Answer) -> Attempt {
        self.is_probe_due = self.own.is_some() && matches!(answer.status.as_u16(), 429 | 503);
        let ignores_range = answer.status == StatusCode::OK;
        if ignores_range && self.own.is_some() {
            repeatable::add(&self.port.node, &self.asked, NO_FILE);
        }
        if matches!(answer.status.as_u16(), 200 | 304 | 429) && !self.asked.headers.contains_key("range") {
            self.own.get_or_insert(answer);
        }
        if ignores_range { Bypass::NoRanges } else { Bypass::ProbeFailed }.into()
    }

    async fn serve_probed(&mut self, probed: Probed, known: Option<FileId>) -> Result<Attempt, Refusal> {
        let Downloads { node, origins, origin, .. } = self.port;
        let Probed { answer, first_bytes, size, .. } = &probed;
        let selection = range::select(&self.asked.headers, &answer.headers, *size);
        let range = match &selection {
            _ if self.is_moved_page(answer)
                || headers::fails_if_match(&self.asked.headers, &answer.headers) =>
            {
                return Ok(Attempt::Relay(None));
            }
            Selection::Whole if *size <= PROBE_BYTES && self.own.is_none() => {
                return self.serve_small(probed).await;
            }
            Selection::Whole => 0..*size,
            Selection::Part(range) if *size > PROBE_BYTES => range.clone(),
            _ => return Ok(Attempt::Relay(None)),
        };
        let file = match probe::identify(origin, &self.asked, answer, first_bytes, *size) {
            Ok(file) => file,
            Err(reason) => return Ok(reason.into()),
        };
        if range != (0..*size) && self.is_wasteful(Some(file.id), &range) {
            return Ok(Bypass::ShortRange.into());
        }
        let source =
            Arc::new(Source::new(origins.clone(), origin.clone(), self.asked.clone(), answer, *size));
        if !self.is_permitted(&source, answer, &selection, *size).await? {
            return Ok(Bypass::OtherAnswer.into());
        }
        if known != Some(file.id) {
            repeatable::add(node, &self.asked, file.id);
        }
        self.reply.headers =
            self.own.as_ref().map_or_else(|| headers::of_file(&answer.headers), |own| own.headers.clone());
        self.reply.select(selection, *size)?;
        self.serve_pieces(source, file, probed).await
    }

    /// Answers from a probe that has brought the whole file.
    async fn serve_small(&mut self, probed: Probed) -> Result<Attempt, Refusal> {
        let digest = identity::digest(self.asked.url.path(), &probed.answer.headers);
        if digest.is_some_and(|digest| digest != identity::sha256(&probed.first_bytes)) {
            return Err(Fault::WrongDigest.refusal());
        }
        self.reply.headers = headers::filtered(&probed.answer.headers, &|name| name != "content-range");
        self.reply.select(Selection::Whole, probed.size)?;
        self.reply.send(probed.first_bytes).await;
        Ok(Attempt::Answered)
    }

    /// Returns whether the origin would send this client exactly the selected bytes of the probed version.
    async fn is_permitted(
        &mut self,
        source: &Arc<Source>,
        probe: &Answer,
        selection: &Selection,
        size: u64,
    ) -> Result<bool, Refusal> {
        let (status, range) = match selection {
            Selection::Part(range) => (StatusCode::PARTIAL_CONTENT, range.clone()),
            _ => (StatusCode::OK, 0..size),
        };
        if self.own.is_none() {
            let is_whole = status == StatusCode::OK;
            // A registry grants whole blobs.
            let mut is_unshortened = identity::is_blob(&self.asked.url);
            if !is_unshortened && let Ok(head) = self.ask(Method::HEAD, self.asked.clone()).await {
                // A HEAD may ignore `Range` (RFC 9110, section 14.2), and then says nothing about a range.
                let shows_range = head.status == status
                    && source.check(&head, range.start).is_ok_and(|given| given == range);
                is_unshortened = shows_range || self.is_refused_by_object_store(&head);
            }
            let headers = match is_unshortened {
                true => headers::for_validation(&self.asked.headers, &probe.headers, is_whole),
                false => self.asked.headers.clone(),
            };
            let answer = self
                .ask(Method::GET, Question { headers, may_stay_unread: true, ..self.asked.clone() })
                .await?;
            // An origin judges conditions only if it would otherwise succeed, but before it shortens a range
            // (RFC 9110, section 13.2). So the HEAD must have shown the range, and the last byte is tried.
            if answer.status == StatusCode::NOT_MODIFIED {
                return Ok(is_unshortened && source.is_served(range.end - 1).await);
            }
            // An added condition may have caused a refusal, which is then not the client's answer.
            self.own = Some(answer).filter(|answer| !is_unshortened || answer.status.is_success());
        }
        Ok(self
            .own
            .as_ref()
            .is_some_and(|own| own.status == status && source.check(own, range.start) == Ok(range)))
    }

    /// An object store grants whole objects, and refuses a HEAD for a URL signed for GET. A client can
    /// make up a signature, so that counts only if a redirect has added it, or if a known store answers.
    fn is_refused_by_object_store(&self, head: &Answer) -> bool {
        let is_signed = |url: &Url| target::unsigned(&url.target) != url.target;
        let of_stores = ["x-amz-request-id", "x-ms-request-id", "x-guploader-uploadid"];
        head.status == StatusCode::FORBIDDEN
            && is_signed(&head.reached.url)
            && (!is_signed(&self.asked.url) || of_stores.iter().any(|name| head.headers.contains_key(*name)))
    }

    async fn serve_pieces(
        &mut self,
        source: Arc<Source>,
        file: File,
        probed: Probed,
    ) -> Result<Attempt, Refusal> {
        let node = &self.port.node;
        let range = self.reply.range.clone();
        let is_whole = range == (0..file.size);
        let described = self.own.as_ref().filter(|_| is_whole).unwrap_or(&probed.answer);
        let digest = identity::digest(self.asked.url.path(), &described.headers);
        // Some origins give the checksum of the range that they send.
        let digest = digest.filter(|digest| {
            *digest != identity::sha256(&probed.first_bytes)
                || identity::file_digest(self.asked.url.path(), &described.headers).is_some()
        });
        let _audited = match digest.filter(|_| !is_whole) {
            Some(digest) => Some(Audited::begin(node, file, digest).await),
            None => None,
        };
        let first = if range.start == 0 { probed.first_bytes } else { Bytes::new() };
        self.reply.trickle = Trickle::expecting(first);
        // The unread answer occupies the origin. It is worth that as the only piece, or if a token may
        // expire.
        let has_token = self.has_token();
        *source.own.lock() = self.own.take().filter(|_| has_token || range::pieces(&range).len() == 1);
        let reading = Reading::new(node, source.clone(), file, range, digest.filter(|_| is_whole));
        let result = reading.run(probed.piece_ms, self.reply).await;
        self.own = source.own.lock().take();
        let result = match result {
            Ok(()) => Ok(Attempt::Answered),
            Err(Stop::Failed(failure)) => self.recover(failure, file.size, digest).await,
            Err(Stop::Refused(refusal)) => Err(refusal),
        };
        if self.reply.trickle.is_contradicted {
            return Err(if digest.is_some() { Fault::WrongDigest } else { Fault::Changed }.refusal());
        }
        result
    }
}
