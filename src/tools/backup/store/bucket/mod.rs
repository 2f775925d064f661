//! A bucket of Amazon S3, Google Cloud Storage, Azure Blob Storage, or a compatible service. All calls block.
//!
//! A bucket cannot be locked, and a write that is reported as failed may have been stored, or may still be. So writes are
//! conditional, and after a failure the object is read to learn what happened.

mod aws;
mod aws_profile;
mod download;
mod http;
mod multipart;

use std::error::Error as _;
use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{Error, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use tokio::runtime::Runtime;

use self::aws::AwsSettings;
pub(super) use self::download::ResumedDownload;
use self::http::StorageConnector;
pub(super) use self::multipart::ObjectUpload;

/// The schemes of the addresses of buckets.
const SCHEMES: [&str; 3] = ["s3", "gs", "az"];
/// How often a conditional write is sent. The library does not repeat one that may have arrived.
const WRITE_ATTEMPTS: u32 = 3;
/// How often a listing is requested. The library does not repeat one whose response was cut.
const LIST_ATTEMPTS: u32 = 3;
/// How many names are tried for a new file.
const NAMES_MAX: usize = 100;

/// A connection to a bucket, and what has been learned about its provider.
pub(super) struct Bucket {
    store: Arc<dyn ObjectStore>,
    runtime: Arc<Runtime>,
    /// How long a download may make no progress.
    retry_timeout: Duration,
    /// Builds a client that sends checksums. Object Lock needs them, but some providers refuse them.
    checksum_builder: Option<AmazonS3Builder>,
    /// Set once the provider has asked for a checksum.
    checksum_store: OnceLock<Arc<dyn ObjectStore>>,
    /// Whether the provider has accepted the condition that an object is new, and that it is unchanged.
    accepted_conditions: [AtomicBool; 2],
    has_warned_of_conditions: AtomicBool,
    /// What to add to an error, if no credentials were configured.
    credentials_hint: Option<String>,
}

/// What a bucket holds after a write whose outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteOutcome {
    Stored,
    Unchanged,
    WrittenByOther,
}

/// The parts of `SCHEME://NAME/PREFIX`.
pub(super) struct BucketAddress<'a> {
    pub(super) scheme: &'a str,
    pub(super) name: &'a str,
    pub(super) prefix: &'a str,
}

/// Splits an address into its parts. Returns `None` if it is not the address of a bucket.
pub(super) fn split_address(address: &str) -> Option<BucketAddress<'_>> {
    let (scheme, rest) = address.split_once("://").filter(|(scheme, _)| SCHEMES.contains(scheme))?;
    let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    Some(BucketAddress { scheme, name, prefix: prefix.trim_end_matches('/') })
}

impl Bucket {
    /// Reads the provider's environment variables and files. Nothing is sent yet.
    pub(super) fn open(scheme: &str, name: &str, runtime: Arc<Runtime>) -> io::Result<Self> {
        if name.is_empty() || !name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._:".contains(&b)) {
            return Err(invalid(format!("{name:?} is not the name of a bucket; expected {scheme}://BUCKET/PREFIX")));
        }
        let connector = StorageConnector::from_environment()?;
        let retry = connector.retry_config();
        let retry_timeout = retry.retry_timeout;
        let mut checksum_builder = None;
        let mut credentials_hint = None;
        let store: Arc<dyn ObjectStore> = match scheme {
            "gs" => {
                let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(name);
                Arc::new(builder.with_retry(retry).with_http_connector(connector).build()?)
            }
            "az" => {
                let builder = MicrosoftAzureBuilder::from_env().with_container_name(name);
                Arc::new(builder.with_retry(retry).with_http_connector(connector).build()?)
            }
            _ => {
                let settings = AwsSettings::from_environment()?;
                let connector = connector.trusting(settings.certificates()?);
                let builder =
                    settings.builder()?.with_bucket_name(name).with_retry(retry).with_http_connector(connector);
                checksum_builder = Some(builder.clone().with_checksum_algorithm(Checksum::SHA256));
                credentials_hint = settings.credentials_hint;
                Arc::new(builder.build()?)
            }
        };
        Ok(Self {
            store,
            runtime,
            retry_timeout,
            checksum_builder,
            checksum_store: OnceLock::new(),
            accepted_conditions: Default::default(),
            has_warned_of_conditions: AtomicBool::new(false),
            credentials_hint,
        })
    }

    /// The client for reading, listing and deleting.
    pub(super) fn store(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.store)
    }

    /// Writes an object if it still has the version `previous`, or for `None`, if there is none. Returns `false` if somebody
    /// else has written it. After an error it is unknown whether it was stored.
    pub(super) fn put_if(&self, path: &Path, bytes: &Bytes, previous: Option<&UpdateVersion>) -> io::Result<bool> {
        if previous.is_some_and(|version| version.e_tag.is_none()) {
            return match self.outcome(path, bytes, previous).map_err(|error| self.explain(&error))? {
                WriteOutcome::Unchanged => self.put_without_condition(path, bytes, previous),
                outcome => Ok(outcome == WriteOutcome::Stored),
            };
        }
        let has_accepted = &self.accepted_conditions[usize::from(previous.is_some())];
        // Each write tries its condition, so that an error that has lasted for a while switches nothing off for good.
        let is_known_to_refuse =
            self.has_warned_of_conditions.load(Ordering::Relaxed) && !has_accepted.load(Ordering::Relaxed);
        let mut refusals = 0;
        let mut attempts = 0;
        loop {
            let Err(error) = self.put_with(path, bytes, previous.cloned().map_or(PutMode::Create, PutMode::Update))
            else {
                has_accepted.store(true, Ordering::Relaxed);
                return Ok(true);
            };
            let outcome = self.outcome(path, bytes, previous).map_err(|_| self.explain(&error))?;
            if outcome != WriteOutcome::Unchanged {
                return Ok(outcome == WriteOutcome::Stored);
            }
            attempts += 1;
            if refuses_condition(&error) && !has_accepted.load(Ordering::Relaxed) {
                refusals += 1;
            }
            if refusals == WRITE_ATTEMPTS || (refusals > 0 && is_known_to_refuse) {
                return self.put_without_condition(path, bytes, previous);
            }
            if attempts == WRITE_ATTEMPTS {
                return Err(self.explain(&error));
            }
        }
    }

    /// For a provider that lacks conditional writes. The caller has just seen that the object has the version `previous`.
    fn put_without_condition(&self, path: &Path, bytes: &Bytes, previous: Option<&UpdateVersion>) -> io::Result<bool> {
        if let Err(error) = self.put_with(path, bytes, PutMode::Overwrite) {
            return match self.outcome(path, bytes, previous) {
                Ok(WriteOutcome::Unchanged) | Err(_) => Err(self.explain(&error)),
                Ok(outcome) => Ok(outcome == WriteOutcome::Stored),
            };
        }
        if !self.has_warned_of_conditions.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "the bucket does not support conditional writes: make sure that only one zkd backup writes there"
            );
        }
        Ok(true)
    }

    /// Stores a new file under the first of its [`names`] that is free, and returns that name.
    fn create(&self, folder: &Path, name: &str, bytes: &Bytes) -> io::Result<String> {
        for name in names(name) {
            if self.put_if(&folder.clone().join(name.as_str()), bytes, None)? {
                return Ok(name);
            }
        }
        Err(no_free_name())
    }

    /// Reads a small object and its version. Returns `None` if there is none.
    pub(super) fn get(&self, path: &Path, bytes_max: u64) -> io::Result<Option<(Bytes, UpdateVersion)>> {
        let result = match self.runtime.block_on(self.store.get(path)) {
            Err(Error::NotFound { .. }) => return Ok(None),
            other => other.map_err(|error| self.explain(&error))?,
        };
        if result.meta.size > bytes_max {
            return Err(invalid(format!("it has {} bytes, which exceeds the limit of {bytes_max}", result.meta.size)));
        }
        let version = version_of(&result.meta);
        let bytes = self.runtime.block_on(result.bytes()).map_err(|error| self.explain(&error))?;
        Ok(Some((bytes, version)))
    }

    /// The files and folders directly below a path.
    pub(super) fn list(&self, path: &Path) -> io::Result<ListResult> {
        let began = Instant::now();
        let mut attempts = 1;
        loop {
            match self.runtime.block_on(self.store.list_with_delimiter(Some(path))) {
                Ok(list) => return Ok(list),
                Err(Error::Generic { .. }) if attempts < LIST_ATTEMPTS && began.elapsed() < self.retry_timeout => {
                    attempts += 1;
                }
                Err(error) => return Err(self.explain(&error)),
            }
        }
    }

    /// The length of an object. Returns `None` if there is none.
    pub(super) fn size(&self, path: &Path) -> io::Result<Option<u64>> {
        match self.runtime.block_on(self.store.head(path)) {
            Ok(meta) => Ok(Some(meta.size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.explain(&error)),
        }
    }

    fn outcome(&self, path: &Path, bytes: &Bytes, previous: Option<&UpdateVersion>) -> Result<WriteOutcome, Error> {
        let mut found = None;
        match self.runtime.block_on(self.store.get(path)) {
            Err(Error::NotFound { .. }) => {}
            Err(error) => return Err(error),
            Ok(result) => {
                found = Some(version_of(&result.meta));
                if result.meta.size == bytes.len() as u64 && self.runtime.block_on(result.bytes())? == *bytes {
                    return Ok(WriteOutcome::Stored);
                }
            }
        }
        Ok(if found.as_ref() == previous { WriteOutcome::Unchanged } else { WriteOutcome::WrittenByOther })
    }

    fn put_with(&self, path: &Path, bytes: &Bytes, mode: PutMode) -> Result<(), Error> {
        self.write(|store| self.runtime.block_on(store.put_opts(path, bytes.clone().into(), mode.clone().into())))
            .map(drop)
    }

    /// Calls `request`, and once more with checksums if the provider asks for them.
    fn write<T>(&self, request: impl Fn(&dyn ObjectStore) -> Result<T, Error>) -> Result<T, Error> {
        if let Some(store) = self.checksum_store.get() {
            return request(&**store);
        }
        match (request(&*self.store), &self.checksum_builder) {
            (Err(error), Some(builder)) if asks_for_checksum(&error) => {
                let store = builder.clone().build()?;
                request(&**self.checksum_store.get_or_init(|| Arc::new(store)))
            }
            (result, _) => result,
        }
    }

    /// An error of the library in one line, with its cause.
    pub(super) fn explain(&self, error: &Error) -> io::Error {
        let mut text = without_xml(&error.to_string());
        let cause = std::iter::successors(error.source(), |&error| error.source()).last();
        if let Some(cause) = cause {
            let cause = without_xml(&cause.to_string());
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        // The path of all requests to the instance metadata service.
        if let Some(hint) = &self.credentials_hint
            && text.contains("/latest/")
        {
            text = format!("{hint}; the instance metadata service gave none either: {text}");
        }
        let kind = match error {
            Error::NotFound { .. } => ErrorKind::NotFound,
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => ErrorKind::PermissionDenied,
            _ => ErrorKind::Other,
        };
        io::Error::new(kind, text)
    }
}

/// Without the credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.store)
    }
}

/// The names that a new file can get. A file in a bucket is never replaced, because another process may be about to name it
/// in a manifest. `log.06.gz` has the same zxid as `log.6.gz`, for zkd and for Apache.
fn names(name: &str) -> impl Iterator<Item = String> {
    std::iter::successors(Some(name.to_owned()), |name| Some(name.replacen('.', ".0", 1))).take(NAMES_MAX)
}

fn no_free_name() -> io::Error {
    io::Error::other(format!(
        "{NAMES_MAX} earlier attempts have left files with this zxid; delete those that manifest.json does not name"
    ))
}

fn version_of(meta: &ObjectMeta) -> UpdateVersion {
    UpdateVersion { e_tag: meta.e_tag.clone(), version: meta.version.clone() }
}

/// Whether a write whose condition holds was refused because it has one. The library tells most statuses only as text.
fn refuses_condition(error: &Error) -> bool {
    let text = error.to_string();
    // The status 400 also stands for passing errors, such as IncompleteBody, RequestTimeout and ExpiredToken.
    let codes = ["NotImplemented", "NotSupported", "Unsupported", "InvalidArgument", "InvalidRequest", "InvalidHeader"];
    matches!(error, Error::NotImplemented { .. } | Error::Precondition { .. })
        || text.contains("501 Not Implemented")
        || (text.contains("400 Bad Request") && codes.iter().any(|code| text.contains(code)))
}

/// Whether an object was not sent because it is in an archive class. These are the codes of S3 and Azure.
pub(super) fn is_archived(error: &io::Error) -> bool {
    let text = error.to_string();
    text.contains("InvalidObjectState") || text.contains("BlobArchived")
}

fn asks_for_checksum(error: &Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    ["content-md5", "contentmd5", "x-amz-checksum"].iter().any(|word| text.contains(word))
}

/// Keeps only the code and the message of an error document. The rest can repeat the request, with its session token.
fn without_xml(text: &str) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let start = text.split('<').next().unwrap_or_default();
    let text = match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{start}{code}: {message}"),
        (Some(code), None) => format!("{start}{code}"),
        _ => text.to_owned(),
    };
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(1000).collect()
}

fn invalid(message: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passing_error_is_no_refusal_of_a_condition() {
        let refuses = |text: &str| refuses_condition(&Error::Generic { store: "S3", source: text.into() });
        for code in ["IncompleteBody", "RequestTimeout", "ExpiredToken", "BadDigest", ""] {
            assert!(!refuses(&format!("400 Bad Request: <Error><Code>{code}</Code></Error>")), "{code}");
        }
        assert!(
            refuses("501 Not Implemented") && refuses("400 Bad Request: <Error><Code>InvalidArgument</Code></Error>")
        );
    }

    #[test]
    fn an_error_document_is_reduced_to_its_code_and_message() {
        let text = "403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code><Message>Check\nyour key\
                    </Message><CanonicalRequest>x-amz-security-token:secret</CanonicalRequest></Error>";
        assert_eq!(without_xml(text), "403 Forbidden: SignatureDoesNotMatch: Check your key");
    }
}
