//! The keys of the pods, such as `PREFIX/pods/tenant-00012/checkout-7d9f8b6c5d-g2k4p`.
//!
//! A pod's name depends on its number alone, and names sort as their numbers do. So a run can reuse the pods
//! of an earlier one, can tell them from anybody else's keys, and knows what each page of a list must hold.

use std::ops::Range;

use bytes::Bytes;

use crate::load::Random;

const DEPLOYMENTS: [&str; 10] = [
    "api-gateway",
    "billing-worker",
    "checkout",
    "frontend",
    "image-resizer",
    "metrics-exporter",
    "notifications",
    "order-service",
    "search-indexer",
    "session-cache",
];
const REPLICAS: usize = 10;
const PER_NAMESPACE: usize = DEPLOYMENTS.len() * REPLICAS;
/// The maximum number of pods. It is limited by the five-digit number in the name of each namespace.
pub(super) const MAX_PODS: u64 = 100_000 * PER_NAMESPACE as u64;
/// The characters of Kubernetes' generated names, in ascending order.
const ALPHABET: &[u8] = b"2456789bcdfghjklmnpqrstvwxz";

pub(crate) struct Pods {
    prefix: String,
    /// The keys of all pods, concatenated.
    keys: Bytes,
    /// Offsets into `keys`: the key of pod i is at `bounds[i]..bounds[i + 1]`.
    bounds: Vec<usize>,
}

impl Pods {
    pub(crate) fn new(prefix: &str, count: usize) -> Pods {
        let mut keys = String::new();
        let mut bounds = vec![0];
        for pod in 0..count {
            keys.extend([prefix, "/pods/", &name(pod)]);
            bounds.push(keys.len());
        }
        Pods { prefix: prefix.into(), keys: keys.into(), bounds }
    }

    pub(super) fn count(&self) -> usize {
        self.bounds.len() - 1
    }

    pub(super) fn key(&self, pod: usize) -> Bytes {
        self.keys(pod..pod + 1)
    }

    /// Returns the keys of these pods, one after the other.
    pub(super) fn keys(&self, pods: Range<usize>) -> Bytes {
        self.keys.slice(self.bounds[pods.start]..self.bounds[pods.end])
    }

    /// Returns all pods of this pod's namespace.
    pub(super) fn namespace(&self, pod: usize) -> Range<usize> {
        let first = pod - pod % PER_NAMESPACE;
        first..self.count().min(first + PER_NAMESPACE)
    }

    /// Returns the key of a Kubernetes Event about a pod.
    pub(super) fn event(&self, pod: usize, lease: i64) -> Bytes {
        format!("{}/events/{}.{lease:016x}", self.prefix, name(pod)).into()
    }

    /// Returns the half-open range of the keys under `{prefix}{folder}/`. `folder` is empty, or a path such
    /// as `/pods`.
    pub(crate) fn interval(&self, folder: &str) -> (Bytes, Bytes) {
        (format!("{}{folder}/", self.prefix).into(), format!("{}{folder}0", self.prefix).into())
    }

    /// Returns the number of the pod with this key. The pod may be from an earlier run that had more pods.
    pub(crate) fn number(&self, key: &[u8]) -> Option<usize> {
        number(self.inside("/pods/", key)?)
    }

    pub(crate) fn is_event(&self, key: &[u8]) -> bool {
        self.inside("/events/", key).and_then(|rest| number(rest.split_once('.')?.0)).is_some()
    }

    fn inside<'a>(&self, folder: &str, key: &'a [u8]) -> Option<&'a str> {
        str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?.strip_prefix(folder)
    }
}

/// Returns the smallest key after `key`.
pub(crate) fn after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

fn name(pod: usize) -> String {
    let letters = |seed: usize, count| {
        let mut random = Random(seed as u64);
        (0..count).map(move |_| char::from(ALPHABET[random.below(ALPHABET.len() as u64) as usize]))
    };
    let deployment = DEPLOYMENTS[pod % PER_NAMESPACE / REPLICAS];
    let mut name = format!("tenant-{:05}/{deployment}-", pod / PER_NAMESPACE);
    name.extend(letters(pod / REPLICAS, 10));
    name.extend(['-', char::from(ALPHABET[pod % REPLICAS * 2])]);
    name.extend(letters(pod, 4));
    name
}

/// Returns the number of the pod that is named `text`. This is the inverse of [`name`].
fn number(text: &str) -> Option<usize> {
    let (namespace, rest) = text.strip_prefix("tenant-")?.split_at_checked(5)?;
    let deployment = DEPLOYMENTS.iter().position(|deployment| rest.contains(deployment))?;
    let replica = ALPHABET.iter().position(|&letter| Some(letter) == rest.bytes().nth_back(4))? / 2;
    let pod = namespace.parse::<usize>().ok()? * PER_NAMESPACE + deployment * REPLICAS + replica;
    (name(pod) == text).then_some(pod)
}
