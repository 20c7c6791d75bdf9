//! Brings applications into a rebuilt cluster, and into one that release 0.4 has made.

mod long {
    use quorate_harness::s3::{KEY_ID, Request, SECRET};
    use quorate_harness::{Cluster, Setup, TIMEOUT};
    use serde_json::Value;

    use crate::common::program;
    use crate::production::application::{App, KINDS, Kind};
    use crate::production::machine::cluster;
    use crate::production::{assert_fails, retry};
    use crate::released::{folder, program_of};

    #[test]
    fn a_rebuilt_cluster_serves_the_applications_with_their_credentials() {
        let folder = tempfile::tempdir().expect("a directory");
        let backup = folder.path().join("backup").display().to_string();
        let [mut old] = cluster("");
        let [shop, billing] = ["shop", "billing"].map(|name| old.create_app(name));
        shop.write_all("order");
        billing.write_all("invoice");
        let encrypted = Request::new("PUT", "/shop/order").header("x-amz-server-side-encryption", "AES256");
        shop.s3().send(&encrypted.body(b"sealed")).expect("written");
        old.ok("app grant billing read cache/shop");
        old.ok("app set shop --buckets 7");
        old.ok("keyspace create deleted");
        old.ok("keyspace delete deleted");
        let status =
            || crate::production::describe(quorate_harness::process::output(&mut old.command("status")));
        assert!(status().contains("No backup"));
        old.ok(&format!("backup {backup}"));
        let said = status();
        assert!(said.contains("The last complete backup began") && !said.contains("No backup"), "{said}");
        old.kill();

        let [keys, cert, key] = ["master.key", "tls/ca.pem", "tls/ca-key.pem"].map(|name| old.path(name));
        for (only, is_whole) in [("", true), ("--only app/shop", false)] {
            let [new] =
                cluster(&format!("--master-key-file {keys} --authority-cert {cert} --authority-key {key}"));
            new.ok(&format!("restore {backup} {only}"));
            // The clients keep their `ca.pem`.
            let [shop, billing] = [&shop, &billing].map(|app| App { host: new.address, ..app.clone() });
            shop.write_all("later");
            shop.assert_has(&KINDS, &["later", "order"]);
            assert_eq!(shop.s3().get("shop", "order").expect("read").expect("an object").body, b"sealed");
            assert_eq!(new.json("app show shop")["quota"]["buckets"], 7);
            assert!(!new.ok("keyspace list").contains("deleted"));
            assert_eq!(new.ok("app list").contains("billing"), is_whole);
            if is_whole {
                billing.assert_has(&KINDS, &["invoice"]);
            }
            let readable = KINDS.map(|kind| billing.visiting(&shop).read(kind).is_ok());
            assert_eq!(readable, KINDS.map(|kind| is_whole && kind == Kind::Cache), "{only}");
        }
    }

    #[test]
    fn a_cluster_of_release_0_4_keeps_its_credentials_and_adopts_an_application() {
        let Some(release) = folder("-0.4") else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let setup = Setup { level: Some(6), ..Setup::new(program_of(&release, directory.path()), 1) };
        let mut cluster = Cluster::start(setup.with_s3().with_kafka().with_caches().flag("--bcrypt-cost=4"));
        let clients = provision(&cluster);
        for (client, kind) in clients.iter().zip(KINDS) {
            retry(|| client.write(kind, "before"));
        }
        cluster.stop(0);
        cluster.set_binary(0, program().as_ref());
        cluster.launch_with(0, &[&cluster.amqp_flag(0)]);
        cluster.await_ready(0);
        let shop = App::parse(&as_root(&cluster, "app create shop --adopt"));
        assert_eq!(shop.ports, clients[0].ports);
        shop.write_all("new");
        for (client, kind) in clients.iter().zip(KINDS) {
            assert_eq!(client.write(kind, "old"), Ok(()));
        }
        shop.assert_has(&KINDS[..clients.len()], &["before", "new", "old"]);
        shop.assert_has(&KINDS[clients.len()..], &["new"]);
        assert_fails(shop.create_topic("foreign", 1), &Kind::Topic.denial());
        assert_eq!(as_root(&cluster, "trash retention"), "24h\n");
        assert!(as_root(&cluster, "role get clerk").ends_with("Kafka Write:\n\ttopic/*\n"));
    }

    fn as_root(cluster: &Cluster, line: &str) -> String {
        cluster.retry(&[0], &Vec::from_iter(line.split(' ').chain(["--user=root:secret"])), TIMEOUT)
    }

    /// Creates a resource of each kind that release 0.4 has, and returns a client of each.
    fn provision(cluster: &Cluster) -> [App; 4] {
        let ports = [
            cluster.client_port(0) + 2,
            cluster.s3_port(0),
            cluster.kafka_port(0),
            cluster.cache_port(0),
            cluster.amqp_port(0),
        ];
        cluster.create_s3_key(0);
        for line in [
            &*format!("keyspace create shop --port {}", ports[0]),
            "files bucket create shop",
            "topic create shop.orders --partitions 1",
            "user add root:secret",
            "user grant-role root root",
            "user add ann:password",
            "role add clerk",
            "role grant-permission clerk readwrite a z",
            "role grant-permission clerk readwrite kafka/topic/ --prefix",
            "user grant-role ann clerk",
            "auth enable --all-keyspaces",
        ] {
            as_root(cluster, line);
        }
        let cache = as_root(cluster, &format!("cache create shop --memory 8MB --port {} -w json", ports[3]));
        let cache: Value = serde_json::from_str(&cache).expect("JSON");
        let password = cache["password"].as_str().expect("a password");
        [("root", "secret"), (KEY_ID, SECRET), ("ann", "password"), ("default", password)].map(
            |(login, secret)| App {
                name: "shop".into(),
                login: login.into(),
                secret: secret.into(),
                host: [127, 0, 0, 1].into(),
                ports,
                ca_file: None,
            },
        )
    }
}
