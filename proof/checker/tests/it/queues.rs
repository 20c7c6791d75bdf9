//! Tests the checker of queues. Each property must fail on a bad history, and hold on a similar good one.

use quorate_checker::Violation;
use quorate_checker::queues::fates::{DeadLetter, Fates, Reason};
use quorate_checker::queues::{Delivery, History, Message};

fn violated(verdict: Result<(), Violation>) -> Option<&'static str> {
    verdict.err().map(|violation| violation.property)
}

/// Returns a history with two messages, published at the time 10, of which the first is confirmed.
fn two_messages() -> (History, [Message; 2]) {
    let mut history = History::default();
    let messages = [(); 2].map(|()| history.publish(0, 10));
    history.on_confirm(messages[0], false).unwrap();
    (history, messages)
}

fn delivery(worker: u64, message: Message, is_redelivered: bool) -> Delivery {
    Delivery { worker, queue: 0, message, is_redelivered, received_at: 20 }
}

#[test]
fn confirms_cover_what_was_published_once_and_in_order() {
    let confirm = |number, is_multiple| {
        let (mut history, _) = two_messages();
        history.publish(0, 10);
        violated(history.on_confirm(Message { publisher: 0, number }, is_multiple))
    };
    assert_eq!([confirm(2, false), confirm(3, true)], [None; 2]);
    assert_eq!([confirm(1, true), confirm(3, false), confirm(4, true)], [Some("ConfirmOrder"); 3]);
}

#[test]
fn deliveries_are_ordered_marked_and_within_the_prefetch() {
    let (_, [first, second]) = two_messages();
    let check = |deliveries: [Delivery; 2], prefetch| {
        let (mut history, _) = two_messages();
        violated(deliveries.into_iter().try_for_each(|it| history.on_delivery(it, prefetch)))
    };
    let in_order = [delivery(1, first, false), delivery(1, second, false)];
    assert_eq!([check(in_order, 2), check(in_order, 1)], [None, Some("Prefetch")]);
    assert_eq!(check([delivery(1, second, false), delivery(1, first, true)], 2), None);
    assert_eq!(check([delivery(1, second, false), delivery(1, first, false)], 2), Some("PublishOrder"));
    assert_eq!(check([delivery(1, first, false), delivery(2, first, false)], 2), Some("RepeatMarked"));
}

#[test]
fn a_confirmed_message_is_acknowledged_and_has_one_holder() {
    let check = |is_requeued: bool, first_connected_at, queues| {
        let (mut history, [message, _]) = two_messages();
        let [first, second] = [delivery(1, message, false), delivery(2, message, true)];
        history.on_delivery(first, 1).unwrap();
        if is_requeued {
            history.settle(first, true);
        }
        history.on_delivery(second, 1).unwrap();
        history.settle(second, false);
        history.on_answer(1, first_connected_at);
        history.on_answer(2, 30);
        violated(history.finish(queues))
    };
    assert_eq!([check(true, 30, 1), check(false, 15, 1)], [None; 2]);
    assert_eq!([check(false, 30, 1), check(true, 30, 2)], [Some("OneHolder"), Some("ConfirmedKept")]);
}

#[test]
fn a_message_is_moved_or_dies_by_a_rule() {
    let (history, [first, second]) = two_messages();
    let check = |change: &dyn Fn(&mut Fates)| {
        let mut fates = Fates {
            declared: vec![Reason::Expired],
            ttl: 5,
            moved: [vec![first], vec![first]],
            dead_letters: vec![DeadLetter {
                message: second,
                reason: Some(Reason::Expired),
                died_before: 16,
            }],
            counted_drops: 2,
            counted_dead_letters: 1,
            ..Fates::default()
        };
        change(&mut fates);
        violated(fates.check(&history))
    };
    assert_eq!(check(&|_| {}), None);
    assert_eq!(check(&|it| it.moved[1].clear()), Some("Atomic"));
    assert_eq!(check(&|it| it.moved = Default::default()), Some("ExactlyOnce"));
    assert_eq!(check(&|it| it.dead_letters[0].message = first), Some("ExactlyOnce"));
    assert_eq!(check(&|it| it.dead_letters[0].died_before = 15), Some("DeclaredRule"));
    for reason in [None, Some(Reason::Rejected), Some(Reason::Length)] {
        assert_eq!(check(&|it| it.dead_letters[0].reason = reason), Some("DeclaredRule"));
    }
    assert_eq!(check(&|it| it.counted_drops = 1), Some("DropsCounted"));
}

#[test]
fn a_delayed_message_waits_for_its_delay() {
    let (history, [first, _]) = two_messages();
    let verdicts = [15, 14, 9].map(|received_at| violated(history.check_delay(first, 5, received_at)));
    assert_eq!(verdicts, [None, Some("DelayKept"), Some("DelayKept")]);
}
