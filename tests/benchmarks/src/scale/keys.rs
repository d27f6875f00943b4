//! The cost of many keys, of long ranges and of large values.

use anyhow::{Result, ensure};
use testkit::cluster::proto::etcdserverpb::RangeRequest;

use super::Member;
use crate::content::{Content, KeyShape, mixed};
use crate::load::{self, Client};
use crate::machine;

const GETS: u64 = 100_000;
/// The number of keys that are read often.
const HOT_KEYS: u64 = 10_000;
/// Keys of a page, as `kubectl` asks for them.
const PAGE_KEYS: i64 = 500;
const LARGE_VALUES: u64 = 1000;

pub(super) async fn many(member: &Member, keys: u64) -> Result<()> {
    let content = Content { shape: KeyShape::Random, key_bytes: 64, value_bytes: 256 };
    member.create(keys, load::fill(&member.clients, member.width, content, keys)).await?;
    // The page cache may keep the smaller store and not the larger one, so both start without it.
    let forget_cached = || machine::forget_cached(&member.cluster.data_directory(0));
    forget_cached()?;
    member.time("get of any key", GETS, get(member, content, keys)).await?;
    get(member, content, HOT_KEYS.min(keys)).await?;
    member.time("get of a hot key", GETS, get(member, content, HOT_KEYS.min(keys))).await?;

    // Keys are random, so about a tenth begins with a byte below this.
    let tenth =
        RangeRequest { key: vec![0].into(), range_end: vec![26].into(), ..Default::default() };
    let mut client = member.clients[0].clone();
    let count = client.range(RangeRequest { count_only: true, ..tenth.clone() }).await?;
    let count = count.get_ref().count.cast_unsigned();
    let pages = in_pages(client.clone(), tenth.clone(), count);
    forget_cached()?;
    member.time("a key of a range in pages", count, pages).await?;
    forget_cached()?;
    member.time("a key of a range as a stream", count, as_stream(client, tenth, count)).await
}

/// Reads random ones of the first keys.
async fn get(member: &Member, content: Content, keys: u64) -> Result<()> {
    let send = move |mut client: Client, number| async move {
        let number = mixed(number) % keys;
        let request = RangeRequest { key: content.key(number).into(), ..Default::default() };
        let found = client.range(request).await?.into_inner();
        assert_eq!(found.kvs[0].value, content.value(number));
        Ok(())
    };
    load::full_speed(&member.clients, member.width, 0..GETS, send).await.map(drop)
}

async fn in_pages(mut client: Client, range: RangeRequest, mut left: u64) -> Result<()> {
    let mut request = RangeRequest { limit: PAGE_KEYS, ..range };
    while left > 0 {
        let page = client.range(request.clone()).await?.into_inner();
        ensure!(page.count.cast_unsigned() == left, "a count of {}, not {left}", page.count);
        left -= page.kvs.len() as u64;
        request.key = [&page.kvs[page.kvs.len() - 1].key[..], &[0]].concat().into();
        request.revision = page.header.unwrap_or_default().revision;
    }
    Ok(())
}

async fn as_stream(mut client: Client, range: RangeRequest, count: u64) -> Result<()> {
    let (mut pieces, mut received) = (client.range_stream(range).await?.into_inner(), 0);
    while let Some(piece) = pieces.message().await? {
        received += piece.range_response.map_or(0, |piece| piece.kvs.len() as u64);
    }
    ensure!(received == count, "the stream had {received} keys, not {count}");
    Ok(())
}

pub(super) async fn large_values(member: &Member, bytes: u64) -> Result<()> {
    let content = Content { shape: KeyShape::Numbered, key_bytes: 0, value_bytes: bytes as usize };
    let (mut client, kibibytes) = (member.clients[0].clone(), LARGE_VALUES * bytes / 1024);
    let puts = async {
        for number in 0..LARGE_VALUES {
            client.put(load::put(&content, number)).await?;
        }
        Ok(())
    };
    member.time("a KiB of a put", kibibytes, puts).await?;
    let gets = async {
        for number in 0..LARGE_VALUES {
            let request = RangeRequest { key: content.key(number).into(), ..Default::default() };
            let found = client.range(request).await?.into_inner();
            ensure!(found.kvs[0].value == content.value(number), "value {number} differs");
        }
        Ok(())
    };
    member.time("a KiB of a get", kibibytes, gets).await
}
