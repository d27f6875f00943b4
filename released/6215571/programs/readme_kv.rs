use std::error::Error;
use std::sync::Arc;

use quorate_kv::{
    Command, KeyRange, Kv, KvConfig, MemoryHistory, PutRequest, RangeRequest, Revision,
};

fn main() -> Result<(), Box<dyn Error>> {
    let mut kv = Kv::new(KvConfig::default(), Arc::new(MemoryHistory::default()));
    for value in ["hello", "good day"] {
        let (key, value) = (b"greeting".to_vec(), value.into());
        let put = PutRequest { key, value, ..PutRequest::default() };
        kv.apply(&Command::Put(put))?.result?;
    }

    let range = KeyRange { key: b"greeting".to_vec(), range_end: Vec::new() };
    let latest = RangeRequest { range, ..RangeRequest::default() };
    assert_eq!(kv.range(&latest)?.kvs[0].value, b"good day");

    // The store starts at revision 1, and each change creates a new one.
    let earlier = RangeRequest { revision: Revision(2), ..latest };
    assert_eq!(kv.range(&earlier)?.kvs[0].value, b"hello");
    Ok(())
}
