//! Tests which topics and settings are copied.

use quorate_kafka::messages::describe_configs::ResponseConfig;
use quorate_kafka_transfer::topic::{check_identity, identity, is_selected, settings};

#[test]
fn inherited_settings_are_copied_if_clients_see_them() {
    let configs = [
        ("retention.ms", "9000000000", 4),
        ("cleanup.policy", "delete", 5),
        ("message.timestamp.difference.max.ms", "7", 5),
        ("segment.ms", "8", 1),
        ("flush.ms", "9", 4),
    ];
    let configs = configs.map(|(name, value, config_source)| ResponseConfig {
        name: name.into(),
        value: Some(value.into()),
        config_source,
        ..Default::default()
    });
    assert_eq!(
        Vec::from_iter(settings(&configs).unwrap().into_values()),
        ["delete", "7", "7", "9000000000", "8"]
    );
    assert!(settings(&configs[1..]).unwrap_err().contains("retention.ms"));
}

#[test]
fn a_copy_belongs_to_one_topic_of_one_cluster() {
    let stored = [identity("c", 5), identity("c", 0), identity("c", 6), identity("d", 5), String::new()];
    assert_eq!(stored.map(|it| check_identity(&it, "c", 5).is_ok()), [true, false, false, false, false]);
    let patterns = ["a".into(), "b.*".into()];
    assert_eq!(["a", "ab", "b.c", "bc"].map(|it| is_selected(&patterns, it)), [true, false, true, false]);
    assert_eq!(["_schemas", "__canary"].map(|it| is_selected(&[], it)), [true, false]);
}
