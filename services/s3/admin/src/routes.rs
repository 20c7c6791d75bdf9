//! The routes of the object store's administration.

use std::sync::Arc;

use quorate_admin::{Api, Reach, Route, detail};
use quorate_api::proto::quorate as pb;

use crate::files::{BucketsAdmin, ErasureAdmin, FilesAdmin, Objects};

pub const APIS: &[Api] = &[
    Api {
        name: pb::files_server::NAME,
        dispatch: Some(|service, call| pb::files_server::dispatch(Arc::new(FilesAdmin(service)), call)),
        routes: FILES,
    },
    Api {
        name: pb::buckets_server::NAME,
        dispatch: Some(|service, call| pb::buckets_server::dispatch(Arc::new(BucketsAdmin(service)), call)),
        routes: BUCKETS,
    },
    Api {
        name: pb::objects_server::NAME,
        dispatch: Some(|service, call| pb::objects_server::dispatch(Arc::new(Objects(service)), call)),
        routes: OBJECTS,
    },
    Api {
        name: pb::erasure_server::NAME,
        dispatch: Some(|service, call| pb::erasure_server::dispatch(Arc::new(ErasureAdmin(service)), call)),
        routes: ERASURE,
    },
];

const FILES: &[Route] = &[
    Route::new("AccessKeyCreate", "files/key/create")
        .reach(Reach::Logins)
        .write()
        .event("key create", detail!(|it: pb::AccessKeyCreateRequest| access_key(it))),
    Route::new("AccessKeyList", "files/key/list"),
    Route::new("AccessKeyDelete", "files/key/delete")
        .event("key delete", detail!(|it: pb::AccessKeyDeleteRequest| it.id.clone())),
    Route::new("BucketCreate", "files/bucket/create")
        .open()
        .event("bucket create", detail!(|it: pb::BucketCreateRequest| it.name.clone())),
    Route::new("BucketList", "files/bucket/list").open(),
    Route::new("BucketDelete", "files/bucket/delete")
        .event("bucket delete", detail!(|it: pb::BucketDeleteRequest| it.name.clone())),
    Route::new("FilesRename", "files/rename").write().event(
        "object rename",
        detail!(|it: pb::FilesRenameRequest| format!("{}/{} {}", it.bucket, it.from, it.to)),
    ),
    Route::new("FilesStatus", "files/status").open(),
    Route::new("FilesSweep", "files/sweep").event("files sweep", detail!()),
    Route::new("FilesScrub", "files/scrub").event("files scrub", detail!()),
];

const BUCKETS: &[Route] = &[
    Route::new("BucketSet", "files/bucket/set").event(
        "bucket set",
        detail!(|it: pb::BucketSetRequest| format!("{} replicas={}", it.name, it.replicas)),
    ),
    Route::new("BucketQuotaSet", "files/bucket/quota").event(
        "bucket set",
        detail!(|it: pb::BucketQuotaSetRequest| format!("{} quota={}", it.name, it.bytes)),
    ),
    Route::new("BucketRewrap", "files/bucket/rewrap")
        .event("bucket rewrap", detail!(|it: pb::BucketRewrapRequest| it.name.clone())),
    Route::new("MasterKeyRotate", "files/masterkey/rotate").event("master-key rotate", detail!()),
];

const OBJECTS: &[Route] = &[
    Route::new("ObjectList", "files/object/list"),
    Route::new("ObjectRead", "files/object/read"),
    Route::new("ObjectHead", "files/object/head"),
    Route::new("ObjectVersionList", "files/object/version/list"),
    Route::new("ObjectVersionRead", "files/object/version/read"),
    Route::new("ObjectPut", "files/object/put").reach(Reach::Logins).event("object put", detail!()),
    Route::new("ObjectDelete", "files/object/delete")
        .write()
        .event("object delete", detail!(|it: pb::ObjectDeleteRequest| format!("{}/{}", it.bucket, it.key))),
];

const ERASURE: &[Route] = &[
    Route::new("ErasureSet", "files/erasure/set").event(
        "files erasure",
        detail!(|it: pb::ErasureSetRequest| if it.code.is_empty() { "off".into() } else { it.code.clone() }),
    ),
    Route::new("ErasureLimit", "files/erasure/limit")
        .event("files erasure", detail!(|it: pb::ErasureLimitRequest| format!("rate={}", it.rate_bytes))),
    Route::new("ErasureConvert", "files/erasure/convert").event("files sweep --code", detail!()),
    Route::new("ErasureScrub", "files/erasure/scrub").event("files scrub --deep", detail!()),
];

fn access_key(request: &pb::AccessKeyCreateRequest) -> String {
    let grants =
        request.grants.iter().map(|grant| format!(" {}={}", grant.bucket, grant.access().as_str_name()));
    request.name.clone() + &String::from_iter(grants)
}
