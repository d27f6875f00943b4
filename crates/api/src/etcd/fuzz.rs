//! Sends changed requests to a running member, which must survive them.

use std::time::Duration;

use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};
use quorate_fuzz::{Random, fuzz};
use quorate_store_service::test_member::start_member;

use super::every_method::{call, services};
use crate::proto::descriptors;

/// Methods that would shut out the later requests, or whose work is slow by design.
const LEFT_OUT: [&str; 9] = [
    "Alarm",
    "AuthEnable",
    "Authenticate",
    "Defragment",
    "MemberAdd",
    "MemberRemove",
    "Snapshot",
    "UserAdd",
    "UserChangePassword",
];
/// Some calls wait by design, such as that for a lock.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// A message with small values in about half of its fields, most numbers at their limits.
pub(crate) fn drawn(kind: &MessageDescriptor, random: &mut Random, depth: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        let number = *random.choose(&[1, 2, 60, -1, i64::MAX, i64::MIN]);
        let value = match field.kind() {
            _ if field.name() != "key" && random.below(2) == 0 => continue,
            Kind::Int64 => Value::I64(number),
            Kind::Uint64 => Value::U64(number.cast_unsigned()),
            Kind::Uint32 => Value::U32(u32::MAX),
            Kind::Bool => Value::Bool(true),
            Kind::Enum(_) => Value::EnumNumber(random.below(5) as i32),
            Kind::String => Value::String("name".into()),
            Kind::Bytes => Value::Bytes(vec![*random.choose(b"\0ab\xff")].into()),
            Kind::Message(inner) if depth > 0 => Value::Message(drawn(&inner, random, depth - 1)),
            _ => continue,
        };
        let value =
            if field.is_list() { Value::List(vec![value; 1 + random.below(4) / 3]) } else { value };
        message.set_field(&field, value);
    }
    message
}

/// The first byte of an input chooses the method.
#[test]
fn fuzz_client_requests() {
    let (mut paths, mut samples) = (Vec::new(), Vec::new());
    let mut random = Random::new(quorate_fuzz::number("QUORATE_SEED", 0));
    for service in descriptors().services() {
        for method in service.methods().filter(|method| !LEFT_OUT.contains(&method.name())) {
            for _ in 0..if matches!(service.name(), "KV" | "Watch") { 100 } else { 10 } {
                let message = drawn(&method.input(), &mut random, 4).encode_to_vec();
                samples.push([vec![paths.len() as u8], message].concat());
            }
            paths.push(format!("/{}/{}", service.full_name(), method.name()));
        }
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let running = runtime.block_on(async { start_member() });
    let mut services = runtime.block_on(services(running.handle()));
    fuzz(50, &samples, |input| {
        let Some((&method, message)) = input.split_first() else { return false };
        let answer = call(&mut services, &paths[usize::from(method) % paths.len()], message);
        runtime.block_on(async {
            let answer = tokio::time::timeout(WAIT_MAX, answer).await;
            running.handle().read_shared(|_| ()).await.expect("the member runs");
            !answer.is_ok_and(|text| text.contains("decode") || text.contains("unmarshal"))
        })
    });
}
