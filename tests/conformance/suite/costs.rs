//! Sends each route of the client port its most expensive permitted request, and one just past each
//! limit. A request's size is the sum of its bytes, its answer and the data that it changes. It may
//! take 64 MiB of memory plus three times its size.
//!
//! With `--nocapture`, prints a table that also has the longest delay of another client. That figure
//! needs an optimised build and an idle machine, so nothing asserts it. An optimised build also gets a
//! larger store, most of it on disk, and a new process for each request: memory that an earlier
//! request has freed would hide the growth. `QUORATE_KEYS` sets the number of small keys, and
//! `QUORATE_RESTARTS` (0 or 1) whether there are new processes.

mod bench;

use std::net::TcpListener;
use std::process::Stdio;

use prost::Message as _;
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::v3electionpb::CampaignResponse;
use serde_json::{Value, json};
use testkit::cluster::{Cluster, put};
use testkit::process::{Process, until};
use tonic::transport::Channel;
use wire::kv_client::KvClient;

use self::bench::{Bench, Case, MIB};
use crate::routes::base64;

/// A little less than `--max-request-bytes`.
const LARGEST: usize = 3 * MIB / 2 - 100;
/// Values of 1 MiB under `b/`. A build for tests gets just enough to pass the limits.
const LARGE_VALUES: usize = if cfg!(debug_assertions) { 33 } else { 300 };
const TOO_MANY_OPERATIONS: &str = "too many operations in txn request";
const TOO_LARGE: &str = "request is too large";

/// Keys without values under `m/`, all with lease 1.
fn many() -> usize {
    crate::number("QUORATE_KEYS", if cfg!(debug_assertions) { 4000 } else { 200_000 })
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}/{number:07}")
}

/// The first keys of a prefix, with further fields of a request.
fn first(prefix: &str, count: usize, mut fields: Value) -> Value {
    fields["key"] = base64(key(prefix, 0)).into();
    fields["range_end"] = base64(key(prefix, count)).into();
    fields
}

fn filler(bytes: usize) -> String {
    base64(vec![b'x'; bytes])
}

fn operations(kind: &str, request: &Value, count: usize) -> Vec<Value> {
    vec![json!({ kind: request }); count]
}

async fn fill(bench: &Bench) {
    bench.caller.ok("LeaseGrant", json!({ "ID": 1, "TTL": 100_000 })).await;
    let mut kv = KvClient::new(bench.caller.channel.clone());
    for number in 0..LARGE_VALUES {
        kv.put(put(key("b", number), "x".repeat(MIB - 9))).await.expect("a put");
    }
    put_many(&mut kv, many(), 1).await;
}

async fn put_many(kv: &mut KvClient<Channel>, count: usize, lease: i64) {
    use wire::request_op::Request::{RequestPut, RequestTxn};
    let txn = |success| wire::TxnRequest { success, ..Default::default() };
    let puts =
        (0..count).map(|number| wire::PutRequest { lease, ..put(key("m", number), String::new()) });
    let puts = Vec::from_iter(puts.map(|put| wire::RequestOp { request: Some(RequestPut(put)) }));
    for part in puts.chunks(64 * 64) {
        let nested = part
            .chunks(64)
            .map(|puts| wire::RequestOp { request: Some(RequestTxn(txn(puts.to_vec()))) });
        kv.txn(txn(nested.collect())).await.expect("a transaction");
    }
}

async fn ranges(bench: &mut Bench) {
    let by_value = |count, limit: i64| {
        first(
            "b",
            count,
            json!({ "sort_target": "VALUE", "sort_order": "DESCEND", "limit": limit, "keys_only": true }),
        )
    };
    let latest =
        json!({ "sort_target": "MOD", "sort_order": "DESCEND", "limit": 1, "min_mod_revision": 2 });
    let (small, large) = (first("m", many(), json!({})), first("b", 4, json!({})));
    for case in [
        Case::grpc("Range", "the greatest of large values", &by_value(LARGE_VALUES, 1)),
        Case::grpc("Range", "keys by 32 MiB of values", &by_value(32, 0)),
        Case::grpc("Range", "keys by 33 MiB of values", &by_value(33, 0))
            .refused("may sort at most"),
        Case::grpc("Range", "the latest of many keys", &first("m", many(), latest)),
        Case::grpc("Range", "many keys", &small),
        Case::json("Range", "many keys, JSON", small.to_string()),
        Case::json("Range", "large values, JSON", large.to_string()),
        Case::grpc("RangeStream", "many keys", &small),
        Case::grpc("RangeStream", "large values", &first("b", 12, json!({}))),
        Case::grpc("Hash", "the whole store", &json!({})),
        Case::grpc("HashKV", "20 large values", &json!({ "revision": 21 })),
    ] {
        bench.run(case).await;
    }
}

async fn transactions(bench: &mut Bench) {
    let nested = |count: usize| {
        // Each level stays within what `--max-txn-ops` leaves it.
        let leaves = operations("request_txn", &json!({}), 62);
        let branch = json!({ "success": leaves, "failure": leaves });
        let branches = operations("request_txn", &branch, 65);
        let compares = vec![json!({ "key": "AA==" }); 65];
        let mut txn = json!({ "success": branches, "failure": branches, "compare": compares });
        // 130 * 125 + 65 elements so far.
        for (place, added) in [(0, 62), (1, count - 16_315 - 62)] {
            txn["success"][place]["request_txn"]["compare"] = compares[..added].into();
        }
        txn
    };
    let reading =
        |range: &Value, count| json!({ "success": operations("request_range", range, count) });
    let writing = |kind, request: &Value, count| json!({ "success": operations(kind, request, count), "failure": [{ "request_put": { "key": "AA==" } }] });
    let (counted, listed) = (
        first("m", 2000, json!({ "count_only": true })),
        first("m", 2000, json!({ "keys_only": true })),
    );
    let compare =
        first("b", LARGE_VALUES, json!({ "target": "VALUE", "result": "GREATER", "value": "" }));
    let (one_value, reads) = (json!({ "key": base64(key("b", 0)) }), "may read at most");
    let empty = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(2_600_000));
    for case in [
        Case::gzip("Txn", "a million operations", b"\x12\0".repeat(1_000_000))
            .refused(TOO_MANY_OPERATIONS),
        Case::json("Txn", "2.6 million operations, JSON", empty).refused(TOO_MANY_OPERATIONS),
        Case::grpc("Txn", "16,384 nested parts", &nested(16_384)),
        Case::grpc("Txn", "16,385 nested parts", &nested(16_385)).refused(TOO_MANY_OPERATIONS),
        Case::json("Txn", "16,384 nested parts, JSON", nested(16_384).to_string()),
        Case::json("Txn", "16,385 nested parts, JSON", nested(16_385).to_string())
            .refused(TOO_MANY_OPERATIONS),
        Case::grpc("Txn", "compares large values", &json!({ "compare": [compare] })),
        Case::grpc(
            "Txn",
            "128 counts of many keys",
            &reading(&first("m", many(), json!({ "count_only": true })), 128),
        ),
        Case::grpc("Txn", "returns 202,000 keys", &reading(&listed, 101)),
        Case::grpc("Txn", "returns 204,000 keys", &reading(&listed, 102))
            .refused("may return at most"),
        Case::grpc("Txn", "writes, visits 200,000 keys", &writing("request_range", &counted, 100)),
        Case::grpc("Txn", "writes, visits 202,000 keys", &writing("request_range", &counted, 101))
            .refused(reads),
        Case::grpc("Txn", "writes, reads 32 MiB", &writing("request_range", &one_value, 32)),
        Case::grpc("Txn", "writes, reads 33 MiB", &writing("request_range", &one_value, 33))
            .refused(reads),
        Case::grpc(
            "Txn",
            "overlapping deletes",
            &writing("request_delete_range", &first("m", 2000, json!({})), 102),
        )
        .refused(reads),
    ] {
        bench.run(case).await;
    }
}

async fn watches(bench: &mut Bench) {
    let create = |request: Value| json!({ "create_request": request });
    let late = create(json!({ "key": base64(key("m", 0)), "start_revision": 1 }));
    let long = vec![create(json!({ "key": filler(MIB) })); 9];
    let filters = |count| create(json!({ "key": "AA==", "filters": vec![0; count] }));
    let of_all =
        vec![create(first("m", many(), json!({ "start_revision": LARGE_VALUES + 2 }))); 2000];
    for case in [
        Case::grpc("Watch", "one key, past the large values", &late).answers(2),
        Case::stream("Watch", "8 MiB of keys", &long[..8]).answers(8),
        Case::stream("Watch", "9 MiB of keys", &long).answers(9).refused("would exceed 8 MiB"),
        Case::grpc("Watch", "16,384 filters", &filters(16_384)).answers(1),
        Case::grpc("Watch", "16,385 filters", &filters(16_385))
            .answers(1)
            .refused("too many elements"),
        Case::stream("Watch", "2,000 watchers of many keys", &of_all).answers(2004),
        Case::json("Watch", "many keys, JSON", of_all[0].to_string()).answers(2),
    ] {
        bench.run(case).await;
    }
}

async fn locks_and_elections(bench: &mut Bench) {
    let lock = |bytes| json!({ "name": filler(bytes), "lease": 1 });
    let campaign = |bytes| json!({ "name": base64("e"), "lease": 1, "value": filler(bytes) });
    let crowded = json!({ "name": base64("m") });
    let won = bench
        .run(Case::grpc("Campaign", "the largest value", &campaign(LARGEST)).changing(LARGEST))
        .await;
    let revision = CampaignResponse::decode(won).expect("an answer").leader.expect("a leader").rev;
    let leader = json!({ "name": base64("e"), "key": base64("e/1"), "rev": revision, "lease": 1 });
    let proclaim = |bytes| json!({ "leader": leader, "value": filler(bytes) });
    for case in [
        Case::grpc("Campaign", "a larger value", &campaign(LARGEST + 100)).refused(TOO_LARGE),
        Case::grpc("Proclaim", "the largest value", &proclaim(LARGEST)).changing(LARGEST),
        Case::grpc("Proclaim", "a larger value", &proclaim(LARGEST + 100)).refused(TOO_LARGE),
        Case::grpc("Resign", "", &json!({ "leader": leader })),
        Case::grpc("Leader", "many candidates", &crowded),
        Case::grpc("Observe", "many candidates", &crowded).answers(1),
        Case::grpc("Lock", "the longest name", &lock(LARGEST / 3)).changing(LARGEST / 3),
        Case::grpc("Lock", "a longer name", &lock(LARGEST / 3 + 100)).refused(TOO_LARGE),
        Case::grpc("Unlock", "the longest key", &json!({ "key": filler(LARGEST) })),
        Case::grpc("Unlock", "a longer key", &json!({ "key": filler(LARGEST + 101) }))
            .refused(TOO_LARGE),
    ] {
        bench.run(case).await;
    }
}

async fn writes_and_leases(bench: &mut Bench) {
    let put = |bytes| json!({ "key": base64("p"), "value": filler(bytes), "prev_kv": true });
    let half_bytes = many() / 2 * key("m", 0).len();
    let delete = first("m", many() / 2, json!({ "prev_kv": true }));
    for case in [
        Case::grpc("Put", "the largest value", &put(LARGEST)).changing(LARGEST),
        Case::json("Put", "the largest value, JSON", put(LARGEST).to_string()).changing(LARGEST),
        Case::grpc("Put", "a larger value", &put(LARGEST + 100)).refused(TOO_LARGE),
        Case::grpc("LeaseGrant", "", &json!({ "TTL": 100_000 })),
        Case::grpc("LeaseLeases", "", &json!({})),
        Case::stream("LeaseKeepAlive", "100 renewals of many keys", &vec![json!({ "ID": 1 }); 100]),
        Case::grpc("LeaseTimeToLive", "many keys", &json!({ "ID": 1, "keys": true })),
        Case::grpc("DeleteRange", "many keys, with prev_kv", &delete).changing(half_bytes),
        Case::grpc("LeaseRevoke", "many keys", &json!({ "ID": 1 })).changing(half_bytes),
        Case::grpc(
            "Compact",
            "past the large values",
            &json!({ "revision": LARGE_VALUES, "physical": true }),
        ),
        Case::grpc("DeleteRange", "large values", &first("b", LARGE_VALUES, json!({}))),
    ] {
        bench.run(case).await;
    }
}

/// Gives one role to users until they weigh as much as they may. Returns a user without the role.
async fn fill_accounts(bench: &Bench) -> String {
    // Many short permissions cost most, but take long to grant in a build for tests.
    let (permissions, key_bytes) = if cfg!(debug_assertions) { (4, 32_000) } else { (1800, 8) };
    bench.caller.ok("RoleAdd", json!({ "name": "r" })).await;
    for number in 0..permissions {
        let key = base64(format!("{number:0key_bytes$}"));
        bench
            .caller
            .ok(
                "RoleGrantPermission",
                json!({ "name": "r", "perm": { "permType": "READWRITE", "key": key } }),
            )
            .await;
    }
    for number in 0..100 {
        let name = format!("u{number}");
        bench
            .caller
            .ok("UserAdd", json!({ "name": name, "options": { "no_password": true } }))
            .await;
        if bench.caller.call("UserGrantRole", &json!({ "user": name, "role": "r" })).await.is_err()
        {
            return name;
        }
    }
    panic!("users and roles have no limit");
}

async fn accounts(bench: &mut Bench) {
    bench.caller.ok("UserAdd", json!({ "name": "root", "password": "root" })).await;
    bench.caller.ok("UserGrantRole", json!({ "user": "root", "role": "root" })).await;
    let last = fill_accounts(bench).await;
    let (longest, what, full) =
        ("n".repeat(512), "with 8 MiB of users and roles", "would exceed 8 MiB");
    let hashed = |cost| json!({ "name": longest, "hashedPassword": base64(format!("$2a${cost}${}", "a".repeat(53))) });
    let permission = |key: String| json!({ "name": "r", "perm": { "key": key } });
    bench.run(Case::grpc("AuthEnable", what, &json!({}))).await;
    bench.log_in().await;
    for case in [
        Case::grpc("Authenticate", what, &json!({ "name": "root", "password": "root" })),
        Case::grpc("UserGrantRole", "beyond 8 MiB", &json!({ "user": last, "role": "r" }))
            .refused(full),
        Case::grpc("RoleGrantPermission", "beyond 8 MiB", &permission(filler(8000))).refused(full),
        Case::grpc("UserRevokeRole", what, &json!({ "name": "u0", "role": "r" })),
        Case::grpc("UserGrantRole", what, &json!({ "user": last, "role": "r" })),
        Case::grpc("UserDelete", what, &json!({ "name": "u1" })),
        Case::grpc(
            "UserDelete",
            "a name of 1.5 MiB",
            &json!({ "name": "n".repeat(LARGEST + 100) }),
        )
        .refused(TOO_LARGE),
        Case::grpc("RoleGrantPermission", what, &permission(filler(8))),
        Case::grpc("RoleRevokePermission", what, &json!({ "role": "r", "key": filler(8) })),
        Case::grpc("UserAdd", what, &json!({ "name": longest, "password": "p" })),
        Case::grpc("UserAdd", "a name of 513 bytes", &json!({ "name": "n".repeat(513) }))
            .refused("at most 512 bytes"),
        Case::grpc("UserChangePassword", what, &hashed(14)),
        Case::grpc("UserChangePassword", "a hash of cost 15", &hashed(15))
            .refused("a cost of at most 14"),
        Case::grpc("RoleAdd", what, &json!({ "name": longest })),
        Case::grpc("RoleAdd", "a name of 513 bytes", &json!({ "name": "n".repeat(513) }))
            .refused("at most 512 bytes"),
        Case::grpc("UserGet", what, &json!({ "name": last })),
        Case::grpc("UserList", what, &json!({})),
        Case::grpc("RoleGet", what, &json!({ "role": "r" })),
        Case::grpc("RoleList", what, &json!({})),
        Case::grpc("AuthStatus", what, &json!({})),
        Case::grpc("AuthDisable", what, &json!({})),
        Case::grpc("RoleDelete", what, &json!({ "role": "r" })),
    ] {
        bench.run(case).await;
    }
}

async fn pages(bench: &mut Bench) {
    let paths = "/health /livez /livez/{check} /readyz /readyz/{check} /metrics /version /debug/vars \
        / /console /console/ /console/console.js /console/style.css /console/icon.svg \
        /console/manual /console/api/session";
    for path in paths.split(' ') {
        bench.run(Case::page(path)).await;
    }
    bench.run(Case::page("/console/api/stream").answers(1)).await;
    bench.run(Case::page("/console/api/history")).await;
    let (leader, registry) = ("/console/api/leader", "/console/api/registry");
    bench.run(Case::post(leader, "no member", &json!({ "to": "0" })).failing("transferee")).await;
    let folder = |prefix: String| json!({ "read": "folder", "prefix": prefix, "from": "" });
    bench.run(Case::post(registry, "all keys", &folder(String::new()))).await;
    let long = folder("k".repeat(64 << 10));
    bench.run(Case::post(registry, "a prefix of 64 KiB", &long).refused("length limit")).await;
    bench.run(Case::grpc("/grpc.health.v1.Health/Check", "", &Value::Null)).await;
    bench.run(Case::grpc("/grpc.health.v1.Health/Watch", "", &Value::Null).answers(1)).await;
}

async fn members_and_alarms(bench: &mut Bench) {
    let status = bench.run(Case::grpc("Status", "", &json!({}))).await;
    let own = wire::StatusResponse::decode(status).expect("a status").leader;
    // The member dials these ports, so they are ours.
    let ports = Vec::from_iter((0..17).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")));
    let urls = Vec::from_iter(
        ports.iter().map(|port| format!("http://{}", port.local_addr().expect("an address"))),
    );
    let added = bench
        .run(Case::grpc(
            "MemberAdd",
            "16 URLs",
            &json!({ "peerURLs": urls[..16], "isLearner": true }),
        ))
        .await;
    let id =
        wire::MemberAddResponse::decode(added).expect("an answer").member.expect("a member").id;
    let too_many = "at most 16 peer URLs";
    for case in [
        Case::grpc("MemberAdd", "17 URLs", &json!({ "peerURLs": urls })).refused(too_many),
        Case::gzip("MemberAdd", "a million URLs", b"\x0a\0".repeat(1_000_000))
            .refused("too many elements"),
        Case::grpc("MemberUpdate", "16 URLs", &json!({ "ID": id, "peerURLs": urls[1..] })),
        Case::grpc(
            "MemberUpdate",
            "a URL of 513 bytes",
            &json!({ "ID": id, "peerURLs": ["x".repeat(513)] }),
        )
        .refused(too_many),
        Case::grpc("MemberList", "", &json!({ "linearizable": true })),
        Case::grpc("MemberPromote", "", &json!({ "ID": own }))
            .failing("can only promote a learner"),
        Case::grpc("MemberRemove", "", &json!({ "ID": id })),
        Case::grpc("MoveLeader", "", &json!({ "targetID": own })),
        Case::grpc("Defragment", "", &json!({})),
        Case::grpc("Follow", "", &json!({ "lists_leases": true })),
        Case::grpc(
            "Downgrade",
            "a version of 1.5 MiB",
            &json!({ "action": "CANCEL", "version": "9".repeat(LARGEST) }),
        ),
    ] {
        bench.run(case).await;
    }
    let raise =
        |member: u64| json!({ "action": "ACTIVATE", "alarm": "NOSPACE", "memberID": member });
    for member in 1..256 {
        bench.caller.ok("Alarm", raise(member)).await;
    }
    bench.run(Case::grpc("Alarm", "the 256th", &raise(256))).await;
    bench.run(Case::grpc("Alarm", "the 257th", &raise(257)).refused("256 alarms are active")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn no_request_takes_more_memory_than_its_size_allows() {
    let mut bench = Bench::start().await;
    bench.run(Case::grpc("Snapshot", "an empty store", &json!({}))).await;
    fill(&bench).await;
    ranges(&mut bench).await;
    transactions(&mut bench).await;
    watches(&mut bench).await;
    locks_and_elections(&mut bench).await;
    pages(&mut bench).await;
    if !cfg!(debug_assertions) {
        bench.run(Case::grpc("Snapshot", "the whole store", &json!({}))).await;
    }
    writes_and_leases(&mut bench).await;
    accounts(&mut bench).await;
    members_and_alarms(&mut bench).await;
    bench.check_all_routes_were_measured();
}

#[tokio::test]
async fn an_idle_member_returns_the_memory_of_its_start() {
    // An idle debug build takes about 14 MiB. Its start also reads a whole segment of 16 MiB.
    const IDLE_BYTES_MAX: usize = 22 * MIB;
    let cluster = Cluster::prepare(1, &[]);
    let mut command = cluster.command(0);
    // Huge pages, which some systems use by default, would count unused memory.
    let member = Process::start(command.env("MIMALLOC_ALLOW_THP", "0").stderr(Stdio::null()));
    cluster.wait_until_it_serves(0).await;
    until("the return of memory", async || member.memory_bytes("RssAnon") < IDLE_BYTES_MAX).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_long_range_has_the_keys_of_one_revision_up_to_its_limit() {
    // A member reads so many keys in pieces.
    const KEYS: usize = 20_000;
    let cluster = Cluster::start(1).await;
    put_many(&mut cluster.kv(0), KEYS, 0).await;
    let all = wire::RangeRequest { key: "m/".into(), range_end: "m0".into(), ..Default::default() };
    let past = cluster.revision(0).await;
    cluster.put(0, &key("m", KEYS), "later").await;
    for (revision, limit, returned, count) in [
        (0, 0, KEYS + 1, KEYS + 1),
        (past, 0, KEYS, KEYS),
        (past, KEYS, KEYS, KEYS),
        (0, 16_385, 16_385, KEYS + 1),
    ] {
        let request = wire::RangeRequest { revision, limit: limit as i64, ..all.clone() };
        let found = cluster.kv(0).range(request).await.expect("a range").into_inner();
        assert!(
            found
                .kvs
                .iter()
                .map(|kv| &kv.key)
                .eq(&Vec::from_iter((0..returned).map(|number| key("m", number))))
        );
        assert_eq!((found.count, found.more), (count as i64, returned < count));
        assert_eq!(found.header.expect("a header").revision, past + 1);
    }
}
