//! The first program of docs/etcd/README.md: put, get, watch, and a lock.

use etcd_client::{Client, Error, LockOptions, WatchOptions};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut store = Client::connect(["http://127.0.0.1:2379"], None).await?;
    store.put("greeting", "hello", None).await?;
    println!("{}", store.get("greeting", None).await?.kvs()[0].value_str()?);

    let mut changes = store.watch("greeting", Some(WatchOptions::new())).await?;
    store.put("greeting", "hello again", None).await?;
    while let Some(change) = changes.message().await? {
        if let Some(kv) = change.events().first().and_then(|event| event.kv()) {
            println!("{}", kv.value_str()?);
            break;
        }
    }

    let lease = store.lease_grant(10, None).await?;
    let lock = store.lock("backup", Some(LockOptions::new().with_lease(lease.id()))).await?;
    println!("one at a time");
    store.unlock(lock.key()).await?;
    Ok(())
}
