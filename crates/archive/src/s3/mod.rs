//! An archive in a bucket of S3, or of a service with the same API.

mod http;
mod listing;
mod proxy;
mod retry;
#[cfg(test)]
mod tests;
mod upload;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use tokio_stream::StreamExt;

use self::http::Http;
use self::retry::Retries;
pub(crate) use self::upload::BucketUpload;
use crate::location::{LocationError, S3Options};
use crate::{ArchiveError, Entry, Result};

const SECRETS: [Key; 3] = [Key::Token, Key::SecretAccessKey, Key::AccessKeyId];
/// The ways in which the library finds credentials. Unless one of them has all its variables, the
/// library asks the machine's metadata service.
const CREDENTIALS: [&[&str]; 4] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];

#[derive(Clone)]
pub(crate) struct Bucket {
    client: AmazonS3,
    /// Its uploads have a checksum header.
    checksum_client: AmazonS3,
    needs_checksums: Arc<AtomicBool>,
    prefix: Path,
    pub(crate) retries: Retries,
}

impl Bucket {
    pub(crate) fn new(
        bucket: &str,
        prefix: &str,
        options: &S3Options,
        variables: &[(String, String)],
    ) -> Result<Self, LocationError> {
        let refused = |error: &dyn std::fmt::Display| LocationError::Setting(error.to_string());
        let settings =
            variables.iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
        let mut builder = AmazonS3Builder::new();
        for (name, value) in settings {
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        if !options.uses_instance_role {
            check_credentials(&builder)?;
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
        let secrets = SECRETS.iter().filter_map(|key| builder.get_config_value(key)).collect();
        let builder = builder
            .with_bucket_name(bucket)
            .with_http_connector(Http::new(variables))
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            // Not every service has the request that deletes several files.
            .with_disable_bulk_delete(true);
        let client = builder.clone().build().map_err(|error| refused(&error))?;
        let checksum_client = builder.with_checksum_algorithm(Checksum::SHA256).build();
        Ok(Self {
            client,
            checksum_client: checksum_client.map_err(|error| refused(&error))?,
            needs_checksums: Arc::default(),
            prefix: Path::parse(prefix).map_err(|error| refused(&error))?,
            retries: Retries::new(format!("s3://{bucket}/{prefix}"), secrets),
        })
    }

    fn path(&self, name: &str) -> Path {
        name.split_terminator('/').fold(self.prefix.clone(), Path::join)
    }

    pub(crate) async fn visit(
        &self,
        folder: &str,
        take: &mut (dyn FnMut(Entry) + Send),
    ) -> Result<()> {
        let folder = self.path(folder);
        let prefix = (!folder.as_ref().is_empty()).then(|| format!("{folder}/"));
        let name_of = |path: &Path| {
            path.as_ref().strip_prefix(prefix.as_deref().unwrap_or_default()).map(str::to_owned)
        };
        let mut options =
            PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
        loop {
            let request = || self.client.list_paginated(prefix.as_deref(), options.clone());
            let page = self.retries.repeat(request).await?;
            for file in page.result.objects {
                if let Some(name) = name_of(&file.location) {
                    take(Entry { name, bytes: file.size });
                }
            }
            for name in page.result.common_prefixes.iter().filter_map(name_of) {
                take(Entry { name: name + "/", bytes: 0 });
            }
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok(());
            }
        }
    }

    pub(crate) async fn read(&self, name: &str, take: impl FnMut(&[u8])) -> Result<()> {
        self.read_at(&self.path(name), take).await
    }

    /// A download that breaks continues at the next byte of the same version.
    async fn read_at(&self, path: &Path, mut take: impl FnMut(&[u8])) -> Result<()> {
        let (mut options, mut offset) = (GetOptions::default(), 0);
        let mut attempts = self.retries.begin();
        loop {
            let request = self.client.get_opts(path, options.clone());
            let Some(answer) = attempts.make(request).await? else { continue };
            options.if_match.clone_from(&answer.meta.e_tag);
            let mut content = answer.into_stream();
            while let Some(next) = attempts.make(content.try_next()).await? {
                let Some(bytes) = next else { return Ok(()) };
                take(&bytes);
                offset += bytes.len() as u64;
                options.range = Some(GetRange::Offset(offset));
                attempts = self.retries.begin();
            }
        }
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        // A folder goes with its last file.
        if name.ends_with('/') {
            return Ok(());
        }
        let path = self.path(name);
        match self.retries.repeat(|| self.client.delete(&path)).await {
            Err(ArchiveError::Missing(_)) => Ok(()),
            outcome => outcome,
        }
    }
}

fn check_credentials(builder: &AmazonS3Builder) -> Result<(), LocationError> {
    let is_set = |variable: &&str| {
        let key = variable.to_ascii_lowercase().parse();
        key.is_ok_and(|key| builder.get_config_value(&key).is_some())
    };
    if CREDENTIALS.iter().any(|way| way.iter().all(is_set)) {
        return Ok(());
    }
    let incomplete = CREDENTIALS.iter().find_map(|way| {
        let present = way.iter().copied().find(is_set)?;
        let missing = way.iter().copied().find(|variable| !is_set(variable))?;
        Some(LocationError::IncompleteCredentials { present, missing })
    });
    Err(incomplete.unwrap_or(LocationError::NoCredentials))
}

/// The library's own would show the credentials.
impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.client, self.prefix)
    }
}
