//! Writes files to a bucket: at once or in parts, and with checksums where it demands them.

use std::mem::take;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt as _, PutPayload, PutPayloadMut};
use ring::digest::{Context, SHA256};

use super::Bucket;
use super::retry::Fault;
use crate::{ArchiveError, Result};

/// Parts have at least 5 MiB, and a file has at most 10,000 of them.
const PART_BYTES_MIN: u64 = 8 << 20;
const PARTS_MAX: u64 = 9000;

pub(crate) struct BucketUpload {
    bucket: Bucket,
    path: Path,
    part_bytes: usize,
    part: PutPayloadMut,
    /// `None` while the file is smaller than a part.
    parts: Option<Parts>,
    /// Of the parts that were sent.
    hash: Box<Context>,
}

struct Parts {
    /// Either all parts have a checksum, or none has.
    client: AmazonS3,
    id: MultipartId,
    sent: Vec<PartId>,
}

impl Bucket {
    pub(crate) fn create(&self, name: &str, bytes: u64) -> BucketUpload {
        let part_bytes =
            usize::try_from(PART_BYTES_MIN.max(bytes / PARTS_MAX)).unwrap_or(usize::MAX);
        let (bucket, path) = (self.clone(), self.path(name));
        let hash = Box::new(Context::new(&SHA256));
        BucketUpload { bucket, path, part_bytes, part: PutPayloadMut::new(), parts: None, hash }
    }

    pub(crate) async fn put(&self, name: &str, content: Bytes) -> Result<()> {
        self.put_at(&self.path(name), &content.into()).await
    }

    async fn put_at(&self, path: &Path, content: &PutPayload) -> Result<()> {
        let put = |client: AmazonS3| async move { client.put(path, content.clone()).await };
        let hash = || {
            let mut hash = Context::new(&SHA256);
            content.iter().for_each(|bytes| hash.update(bytes));
            hash
        };
        self.publish(path, hash, || self.with_either_client(put)).await
    }

    /// Repeats a request that creates a file. An attempt can succeed although its answer is lost.
    /// The next attempt then finds its upload gone, or a locked file in its way. So after such a
    /// refusal, the content of the file decides.
    async fn publish<T, F>(
        &self,
        path: &Path,
        hash: impl FnOnce() -> Context,
        request: impl Fn() -> F,
    ) -> Result<()>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let attempts = AtomicUsize::new(0);
        let counted = || {
            attempts.fetch_add(1, Relaxed);
            request()
        };
        let outcome = self.retries.repeat(counted).await.map(drop);
        let is_refused =
            matches!(outcome, Err(ArchiveError::Missing(_) | ArchiveError::Refused(_)));
        if !is_refused || attempts.load(Relaxed) == 1 {
            return outcome;
        }
        let mut found = Context::new(&SHA256);
        let is_read = self.read_at(path, |bytes| found.update(bytes)).await.is_ok();
        if is_read && found.finish().as_ref() == hash().finish().as_ref() {
            Ok(())
        } else {
            outcome
        }
    }

    /// Object Lock demands a checksum header, and some services refuse it. So a failed upload is
    /// tried the other way too. A server that refuses a large one may just close the connection.
    async fn with_either_client<T, F>(
        &self,
        upload: impl Fn(AmazonS3) -> F,
    ) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let needs_checksums = self.needs_checksums.load(Relaxed);
        let (usual, other) = match needs_checksums {
            true => (&self.checksum_client, &self.client),
            false => (&self.client, &self.checksum_client),
        };
        let first = match upload(usual.clone()).await {
            Err(error) if Fault::of(&error) != Fault::Busy => error,
            outcome => return outcome,
        };
        match upload(other.clone()).await {
            Err(second) if Fault::of(&second) == Fault::Final => Err(first),
            outcome => outcome.inspect(|_| self.needs_checksums.store(!needs_checksums, Relaxed)),
        }
    }
}

impl Parts {
    /// Only the first part shows whether the bucket accepts this client.
    async fn begin(client: AmazonS3, path: &Path, first: PutPayload) -> object_store::Result<Self> {
        let id = client.create_multipart(path).await?;
        match client.put_part(path, &id, 0, first).await {
            Ok(part) => Ok(Self { client, id, sent: vec![part] }),
            Err(error) => {
                let _ = client.abort_multipart(path, &id).await;
                Err(error)
            }
        }
    }
}

impl BucketUpload {
    /// Some services require all parts but the last to have the same length.
    pub(crate) async fn write(&mut self, mut bytes: Bytes) -> Result<()> {
        while self.part.content_length() + bytes.len() > self.part_bytes {
            self.part.push(bytes.split_to(self.part_bytes - self.part.content_length()));
            self.send_part().await?;
        }
        self.part.push(bytes);
        Ok(())
    }

    async fn send_part(&mut self) -> Result<()> {
        let (bucket, path, content) = (&self.bucket, &self.path, take(&mut self.part).freeze());
        content.iter().for_each(|bytes| self.hash.update(bytes));
        match &mut self.parts {
            Some(Parts { client, id, sent }) => {
                let put = || client.put_part(path, id, sent.len(), content.clone());
                let part = bucket.retries.repeat(put).await?;
                sent.push(part);
            }
            None => {
                let begin = |client| Parts::begin(client, path, content.clone());
                self.parts =
                    Some(bucket.retries.repeat(|| bucket.with_either_client(begin)).await?);
            }
        }
        Ok(())
    }

    pub(crate) async fn finish(&mut self) -> Result<()> {
        if self.parts.is_some() {
            self.send_part().await?;
        }
        let Some(Parts { client, id, sent }) = &self.parts else {
            return self.bucket.put_at(&self.path, &take(&mut self.part).freeze()).await;
        };
        let complete = || client.complete_multipart(&self.path, id, sent.clone());
        self.bucket.publish(&self.path, || Context::clone(&self.hash), complete).await
    }

    pub(crate) async fn abort(self) -> Result<()> {
        let Some(Parts { client, id, .. }) = &self.parts else { return Ok(()) };
        self.bucket.retries.repeat(|| client.abort_multipart(&self.path, id)).await
    }
}

impl std::fmt::Debug for BucketUpload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "upload of {}", self.path)
    }
}
