//! Tests that consumer groups and transactional ids are parts of the application that owns their names.

use quorate_harness::kafka::{batch, commitment, production};
use quorate_kafka::Code;
use quorate_kafka::messages::{Request, init_producer_id, offset_fetch};

use super::application::App;
use super::machine::{Machine, cluster};
use super::{assert_fails, describe, retry};

const GROUP: &str = "billing.invoices";
const TOPIC: &str = "shop.orders";

/// Repeats a request until its code reports no error.
#[track_caller]
fn call<R: Request>(
    app: &App,
    version: i16,
    request: &R,
    code: impl Fn(&R::Response) -> Code,
) -> R::Response {
    retry(|| {
        let answer = app.kafka()?.call(version, request).map_err(describe)?;
        match code(&answer) {
            Code::NONE => Ok(answer),
            other => Err(describe(other)),
        }
    })
}

fn commit(app: &App, group: &str) {
    call(app, 8, &commitment(group, TOPIC, 0, 1), |it| it.topics[0].partitions[0].error);
}

fn committed(app: &App) -> i64 {
    let topics = Some(vec![offset_fetch::RequestTopic { name: TOPIC.into(), indexes: vec![0] }]);
    let request = offset_fetch::Request { group: GROUP.into(), topics, ..Default::default() };
    let answer = call(app, 7, &request, |it| it.error);
    assert_eq!(answer.topics[0].partitions[0].error, Code::NONE);
    answer.topics[0].partitions[0].committed_offset
}

fn init_transactions(app: &App, id: &str) -> i64 {
    let transactional_id = Some(id.into());
    let request =
        init_producer_id::Request { transactional_id, transaction_timeout_ms: 1_000, ..Default::default() };
    call(app, 4, &request, |it| it.error).producer_id
}

/// Returns a cluster in which `shop` has a topic with one record.
fn start() -> (Machine, App) {
    let [machine] = cluster("");
    let shop = machine.create_app("shop");
    call(&shop, 12, &production(TOPIC, 0, batch(&["v"], 0, None)), |it| it.topics[0].partitions[0].error);
    (machine, shop)
}

fn create_billing(machine: &Machine) -> App {
    let billing = App::parse(&machine.ok("app create billing"));
    machine.ok("app grant billing read topic/shop.orders");
    billing
}

#[test]
fn the_group_or_transactional_id_of_another_client_is_adopted_only_on_request() {
    let (machine, shop) = start();
    machine.ok("app grant shop write group/search-indexer");
    machine.ok("app grant shop write transaction/mail");
    commit(&shop, "search-indexer");
    init_transactions(&shop, "mail");
    assert_fails(machine.run("app create search"), "group/search-indexer: allow that with --adopt");
    assert_fails(machine.run("app create mail"), "transaction/mail: allow that with --adopt");
    machine.ok("app create search --adopt");
}

#[test]
fn groups_go_to_the_trash_with_their_application() {
    let (machine, _) = start();
    let old = create_billing(&machine);
    commit(&old, GROUP);
    let producer = init_transactions(&old, GROUP);
    machine.ok("app delete billing");
    let id = machine.json("trash list")["items"][0]["id"].clone();
    let new = create_billing(&machine);
    assert_eq!(committed(&new), -1);
    assert_ne!(init_transactions(&new, GROUP), producer);
    machine.ok("app delete billing");
    machine.ok(&format!("trash restore app/billing --id {id}"));
    machine.ok("trash empty --all");
    assert_eq!((committed(&old), init_transactions(&old, GROUP)), (1, producer));
    machine.ok("app delete billing");
    machine.ok("trash empty --all");
    assert_eq!(committed(&create_billing(&machine)), -1);
}

#[test]
fn the_backup_of_an_application_has_its_offsets_in_the_topics_of_others() {
    let (machine, shop) = start();
    let billing = create_billing(&machine);
    commit(&billing, GROUP);
    let folder = machine.path("backups");
    machine.ok(&format!("backup {folder} --only app/billing"));
    machine.ok(&format!("backup verify {folder}"));
    let replace = || {
        machine.ok("app delete billing");
        machine.ok("trash empty --all");
        machine.ok(&format!("restore {folder} --only app/billing"));
    };
    machine.ok(&format!("topic groups --delete {GROUP}"));
    replace();
    assert_eq!(committed(&billing), 1);
    // In another topic of the same name, the offset would skip a record.
    shop.delete_topic().expect("deleted");
    retry(|| shop.create_topic(TOPIC, 1));
    replace();
    assert_eq!(committed(&billing), -1);
}

#[test]
fn a_restore_adopts_the_group_of_another_client_only_on_request() {
    let (machine, shop) = start();
    let billing = create_billing(&machine);
    commit(&billing, GROUP);
    let folder = machine.path("backups");
    machine.ok(&format!("backup {folder} --only app/billing"));
    let delete = || ["app delete billing", "trash empty --all"].map(|line| machine.ok(line));
    let restore = format!("restore {folder} --only app/billing");
    delete();
    machine.ok("app grant shop write group/billing*");
    for group in ["billing.other", GROUP] {
        call(&shop, 8, &commitment(group, TOPIC, 0, 0), |it| it.topics[0].partitions[0].error);
        assert_fails(machine.run(&restore), &format!("would own group/{group}:"));
        machine.ok(&format!("topic groups --delete {group}"));
    }
    // This is what an interrupted restore leaves.
    commit(&shop, GROUP);
    machine.ok(&restore);
    delete();
    commit(&shop, "billing.other");
    machine.ok(&format!("{restore} --adopt"));
    assert_eq!(committed(&billing), 1);
}
