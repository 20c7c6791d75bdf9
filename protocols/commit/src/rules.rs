//! The rules of atomic commit, one method each.
//!
//! Each method states a rule on which safety depends, and cites its source. Production runs [`Paper`], which
//! overrides nothing. A simulator breaks one rule at a time, to prove that its checkers notice and to measure
//! what the mistake costs.

/// The rules of atomic commit. The default methods implement them as the cited literature states them.
pub trait Rules {
    /// "A participant must record its Yes before it sends it" (Bernstein, Hadzilacos and Goodman §7.4, rule 2
    /// of the transaction log). Otherwise the participant could forget its vote in a crash, and then abort on
    /// its own.
    fn records_its_yes() -> bool {
        true
    }

    /// A coordinator answers enquiries about an unknown transaction with Abort, by presumption (Mohan,
    /// Lindsay and Obermarck §3.1). Here it does so only once the abort is durable, since another replica of
    /// the site may be about to commit.
    fn fences_before_answering() -> bool {
        true
    }

    /// "The coordinator writes a commit record in the log before it sends COMMIT" (Gray 1978 §5.8.3.3;
    /// Bernstein, Hadzilacos and Goodman §7.4, rule 3 of the transaction log).
    fn decides_before_telling() -> bool {
        true
    }

    /// The coordinator decides Commit only if all participants have voted Yes (Bernstein, Hadzilacos and
    /// Goodman §7.3, condition AC3).
    fn needs_all_votes() -> bool {
        true
    }

    /// "A process cannot reverse its decision after it has reached one" (Bernstein, Hadzilacos and Goodman
    /// §7.3, condition AC2). The first decision to be applied is final.
    fn decision_is_final() -> bool {
        true
    }

    /// After voting Yes, a participant is in doubt, and may not decide alone (Bernstein, Hadzilacos and
    /// Goodman §7.3).
    fn asks_when_in_doubt() -> bool {
        true
    }

    /// Ranges are locked like keys. Otherwise another transaction could insert a key into a range that a
    /// prepared transaction has read (a phantom; Gray 1978 §5.7.2).
    fn locks_ranges() -> bool {
        true
    }

    /// Locks are held until the transaction is decided. This is strict two-phase locking (Bernstein,
    /// Hadzilacos and Goodman §7.1).
    fn holds_until_decided() -> bool {
        true
    }

    /// In a lock conflict, an older transaction waits and a younger one is aborted (Rosenkrantz, Stearns and
    /// Lewis §3): so no transaction waits for an older one, and there are no deadlocks.
    fn younger_dies() -> bool {
        true
    }

    /// A transaction's prepare timestamp is later than every commit at this site. It is also later than the
    /// closed timestamp, up to which reads are served. So the result of such a read never changes.
    fn prepares_above_closed() -> bool {
        true
    }

    /// A transaction's commit timestamp is the greatest of its participants' prepare timestamps.
    fn commits_at_latest() -> bool {
        true
    }

    /// A transaction is refused if its epoch is below the floor (the oldest epoch that the site accepts),
    /// because the site may have forgotten its outcome.
    fn refuses_below_floor() -> bool {
        true
    }

    /// Parallel commit: the client is told of the commit only once the votes and the coordinator's staging
    /// record (`Ready`) are durable. Without that record, a new leader of the coordinating site would not
    /// know the transaction, and could abort it when a participant enquires.
    fn tells_once_staged() -> bool {
        true
    }

    /// Parallel commit: once the coordinator has written its staging record (`Ready`), a transaction is
    /// aborted only if a participant has recorded a No. A timeout is not enough: the missing votes may be
    /// durable Yes votes, and then the transaction is committed.
    fn staged_waits_for_a_no() -> bool {
        true
    }

    /// Three-phase commit: once a coordinator has sent `PreCommit`, it commits even if some participants do
    /// not acknowledge that message (Skeen 1981 §5: they will learn the decision). Some textbooks roll back
    /// in that case.
    fn third_round_commits() -> bool {
        true
    }

    /// Quorum termination (deciding without the coordinator): a participant joins an attempt to decide only
    /// if that attempt is later than every attempt that it has joined before (Keidar and Dolev §4).
    fn joins_later_attempts_only() -> bool {
        true
    }

    /// Quorum termination (deciding without the coordinator): the participants report the decisions that they
    /// have accepted, and the site that leads the attempt adopts the one with the greatest ballot. If they
    /// report none, it aborts (Keidar and Dolev §4, the decision rule).
    fn takes_up_latest_attempt() -> bool {
        true
    }
}

/// The rules of atomic commit as published, with no planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paper;

impl Rules for Paper {}
