//! An archive in a bucket of S3, or of a service with the same API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayloadMut, RetryConfig};
use tokio_stream::StreamExt;

use crate::http::Http;
use crate::location::{LocationError, S3Options};
use crate::{Entry, Result, in_time};

/// Parts have at least 5 MiB, and a file has at most 10,000 of them.
const PART_BYTES_MIN: u64 = 8 << 20;
const PARTS_MAX: u64 = 9000;
/// The caller tries again later.
const RETRIES_MAX: usize = 3;
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);
/// The settings with which the library finds credentials without asking the machine's metadata
/// service.
const CREDENTIALS: [Key; 4] = [
    Key::AccessKeyId,
    Key::WebIdentityTokenFile,
    Key::ContainerCredentialsRelativeUri,
    Key::ContainerCredentialsFullUri,
];

#[derive(Clone)]
pub(crate) struct Bucket {
    store: Arc<AmazonS3>,
    prefix: Path,
}

#[derive(Debug)]
pub(crate) struct BucketUpload {
    bucket: Bucket,
    path: Path,
    part_bytes: usize,
    part: PutPayloadMut,
    /// `None` while the file is smaller than a part.
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Bucket {
    pub(crate) fn new(
        bucket: &str,
        prefix: &str,
        options: &S3Options,
        variables: &[(String, String)],
    ) -> Result<Self, LocationError> {
        let refused = |error: &dyn std::fmt::Display| LocationError::Setting(error.to_string());
        let variables =
            variables.iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
        let mut builder = AmazonS3Builder::new();
        for (name, value) in variables.clone() {
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        if !options.uses_instance_role
            && CREDENTIALS.iter().all(|key| builder.get_config_value(key).is_none())
        {
            return Err(LocationError::NoCredentials);
        }
        if let Some(endpoint) = &options.endpoint {
            builder = builder.with_config(Key::S3Endpoint, endpoint);
        }
        if let Some(region) = &options.region {
            builder = builder.with_region(region);
        }
        // The library would panic at its first request.
        let endpoints = [Key::S3Endpoint, Key::Endpoint].map(|key| builder.get_config_value(&key));
        if let Some(endpoint) =
            endpoints.into_iter().flatten().next().filter(|it| !Http::is_url(it))
        {
            return Err(refused(&format_args!(
                "the endpoint {endpoint:?} is not an http or https URL"
            )));
        }
        let authority = variables.clone().find(|(name, _)| name == "AWS_CA_BUNDLE");
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME_MAX,
            ..RetryConfig::default()
        };
        let store = builder
            .with_bucket_name(bucket)
            .with_http_connector(Http::new(authority.map(|(_, file)| file.into())))
            .with_retry(retry)
            // Not every service has the request that deletes several files.
            .with_disable_bulk_delete(true)
            .build()
            .map_err(|error| refused(&error))?;
        Ok(Self {
            store: Arc::new(store),
            prefix: Path::parse(prefix).map_err(|error| refused(&error))?,
        })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }

    pub(crate) async fn list(&self) -> Result<Vec<Entry>> {
        let objects = self.store.list_with_delimiter(Some(&self.prefix)).await?.objects;
        let entries = objects.into_iter().filter_map(|object| {
            Some(Entry { name: object.location.filename()?.to_owned(), bytes: object.size })
        });
        Ok(entries.collect())
    }

    pub(crate) fn create(&self, name: &str, bytes: u64) -> BucketUpload {
        let part_bytes =
            usize::try_from(PART_BYTES_MIN.max(bytes / PARTS_MAX)).unwrap_or(usize::MAX);
        let (bucket, path) = (self.clone(), self.path(name));
        BucketUpload { bucket, path, part_bytes, part: PutPayloadMut::new(), parts: None }
    }

    pub(crate) async fn read(&self, name: &str, mut take: impl FnMut(&[u8])) -> Result<()> {
        let path = self.path(name);
        let mut content = in_time(async { Ok(self.store.get(&path).await?) }).await?.into_stream();
        while let Some(bytes) = in_time(async { Ok(content.try_next().await?) }).await? {
            take(&bytes);
        }
        Ok(())
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        match self.store.delete(&self.path(name)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// The library's own would show the credentials.
impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.store, self.prefix)
    }
}

impl BucketUpload {
    /// Some services require all parts but the last to have the same length.
    pub(crate) async fn write(&mut self, mut bytes: Bytes) -> Result<()> {
        while self.part.content_length() + bytes.len() > self.part_bytes {
            self.part.push(bytes.split_to(self.part_bytes - self.part.content_length()));
            let parts = match &mut self.parts {
                Some(parts) => parts,
                none => none.insert(self.bucket.store.put_multipart(&self.path).await?),
            };
            parts.put_part(std::mem::take(&mut self.part).freeze()).await?;
        }
        self.part.push(bytes);
        Ok(())
    }

    pub(crate) async fn finish(&mut self) -> Result<()> {
        let last = std::mem::take(&mut self.part).freeze();
        match &mut self.parts {
            Some(parts) => {
                parts.put_part(last).await?;
                parts.complete().await?
            }
            None => self.bucket.store.put(&self.path, last).await?,
        };
        Ok(())
    }

    pub(crate) async fn abort(self) -> Result<()> {
        match self.parts {
            Some(mut parts) => Ok(parts.abort().await?),
            None => Ok(()),
        }
    }
}
