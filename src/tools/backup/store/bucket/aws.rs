//! Finds the credentials, region and endpoint for S3 as Amazon's tools do: in the environment, then in a profile. Each is looked up
//! by itself, so keys from the environment go together with the region of a profile.

use std::collections::BTreeMap;
use std::{fs, io};

use hyper::Uri;
use object_store::Certificate;
use object_store::aws::{AmazonS3Builder, Checksum};

use super::aws_profile::AwsProfile;
use super::invalid;

/// The variables that name an endpoint, in the order of their precedence.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
/// If one of these is set, the environment provides the credentials.
const CREDENTIALS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
/// The keys of a profile that provide credentials. Each has the meaning of the variable with its name.
const PROFILE_CREDENTIALS: [(&str, &str); 6] = [
    ("aws_access_key_id", "AWS_ACCESS_KEY_ID"),
    ("aws_secret_access_key", "AWS_SECRET_ACCESS_KEY"),
    ("aws_session_token", "AWS_SESSION_TOKEN"),
    ("web_identity_token_file", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    ("role_arn", "AWS_ROLE_ARN"),
    ("role_session_name", "AWS_ROLE_SESSION_NAME"),
];

/// The `AWS_*` variables, and what a profile adds to them.
pub(super) struct AwsSettings {
    variables: BTreeMap<String, String>,
    /// Where credentials were looked for in vain, so that the instance metadata service is asked.
    pub(super) credentials_hint: Option<String>,
}

impl AwsSettings {
    pub(super) fn from_environment() -> io::Result<Self> {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            // A value from a Kubernetes secret often ends in a newline, and a template often sets an empty one.
            let value = value.to_str()?.trim();
            if value.is_empty() {
                return None;
            }
            Some((name.into_string().ok()?, value.to_owned()))
        };
        let variables = std::env::vars_os().filter_map(text).filter(|(name, _)| name.starts_with("AWS_")).collect();
        Self::from_variables(variables)
    }

    fn from_variables(variables: BTreeMap<String, String>) -> io::Result<Self> {
        let mut settings = Self { variables, credentials_hint: None };
        settings.add_profile()?;
        if settings.is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") {
            settings.variables.retain(|name, _| !ENDPOINTS.contains(&name.as_str()));
        }
        if let Some(hint) = &settings.credentials_hint
            && settings.is_true("AWS_EC2_METADATA_DISABLED")
        {
            return Err(invalid(hint.clone()));
        }
        Ok(settings)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.variables.contains_key(*name))
    }

    fn add_profile(&mut self) -> io::Result<()> {
        let named = self.get("AWS_PROFILE").or_else(|| self.get("AWS_DEFAULT_PROFILE")).map(str::to_owned);
        // The keys of the default profile take precedence over the role of a container, but not over a web identity.
        let has_keys = self.has_any(&CREDENTIALS[..if named.is_some() { 2 } else { 3 }]);
        let name = named.as_deref().unwrap_or("default");
        let profile = AwsProfile::read(name, self.get("AWS_CONFIG_FILE"), self.get("AWS_SHARED_CREDENTIALS_FILE"));
        let lack = match profile.and_then(|profile| self.add(&profile, has_keys)) {
            Ok(()) => format!("the AWS profile {name:?} has none"),
            // Nobody has asked for the default profile, and keys in the environment take precedence over any.
            Err(error) if named.is_none() || has_keys => error.to_string(),
            Err(error) => return Err(error),
        };
        if !self.has_any(&CREDENTIALS) && !self.has_any(&["AWS_SKIP_SIGNATURE"]) {
            self.credentials_hint = Some(format!(
                "no credentials for S3: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set, there is no role for a pod \
                 or a task, and {lack}"
            ));
        }
        Ok(())
    }

    fn add(&mut self, profile: &AwsProfile, has_keys: bool) -> io::Result<()> {
        let others: [(&[&str], _); 4] = [
            (&["AWS_REGION", "AWS_DEFAULT_REGION"], profile.get("region")),
            (&ENDPOINTS, profile.s3_endpoint()),
            (&["AWS_CA_BUNDLE"], profile.get("ca_bundle")),
            (&["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"], profile.get("ignore_configured_endpoint_urls")),
        ];
        for (variables, value) in others {
            if let Some(value) = value
                && !self.has_any(variables)
            {
                self.variables.insert(variables[0].to_owned(), value.to_owned());
            }
        }
        if !has_keys {
            profile.check_supported()?;
            if profile.get("aws_access_key_id").is_some() || profile.get("web_identity_token_file").is_some() {
                for (key, variable) in PROFILE_CREDENTIALS {
                    self.variables.remove(variable);
                    if let Some(value) = profile.get(key) {
                        self.variables.insert(variable.to_owned(), value.to_owned());
                    }
                }
            }
        }
        Ok(())
    }

    /// The CA certificates of `AWS_CA_BUNDLE`.
    pub(super) fn certificates(&self) -> io::Result<Vec<Certificate>> {
        let Some(path) = self.get("AWS_CA_BUNDLE") else { return Ok(Vec::new()) };
        let pem = fs::read(path).map_err(|error| invalid(format!("AWS_CA_BUNDLE: cannot read {path}: {error}")))?;
        let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|certificates| !certificates.is_empty());
        certificates.ok_or_else(|| invalid(format!("AWS_CA_BUNDLE: {path} has no certificate in PEM format")))
    }

    pub(super) fn builder(&self) -> io::Result<AmazonS3Builder> {
        self.check()?;
        let endpoint = ENDPOINTS.iter().find_map(|name| self.get(name));
        // Some providers have no bulk delete.
        let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
        if endpoint.is_none_or(|url| url.contains(".amazonaws.com")) {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(url) = self.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
            builder = builder.with_metadata_endpoint(url.trim_end_matches('/'));
        }
        for (name, value) in &self.variables {
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        // An endpoint without TLS is used only if the operator names one.
        Ok(if endpoint.is_some_and(|url| url.starts_with("http://")) { builder.with_allow_http(true) } else { builder })
    }

    /// The library panics on values that do not fit into a request.
    fn check(&self) -> io::Result<()> {
        for name in ENDPOINTS.into_iter().chain(["AWS_ENDPOINT_URL_STS", "AWS_EC2_METADATA_SERVICE_ENDPOINT"]) {
            let is_url = |url: &str| {
                url.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")))
                    && url.parse::<reqwest::Url>().is_ok()
            };
            if let Some(url) = self.get(name).filter(|url| !is_url(url)) {
                return Err(invalid(format!(
                    "invalid endpoint {url:?} for S3 ({name}): expected https://HOST[:PORT] or http://HOST[:PORT]"
                )));
            }
        }
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"] {
            let is_allowed = |b: u8| {
                if name.ends_with("REGION") {
                    b.is_ascii_alphanumeric() || b"-_.".contains(&b)
                } else {
                    !b.is_ascii_control()
                }
            };
            if self.get(name).is_some_and(|value| !value.bytes().all(is_allowed)) {
                return Err(invalid(format!(
                    "{name}, or its key in the AWS profile, contains a character that is not allowed there"
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_comes_from_the_first_source_that_has_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("config").display().to_string();
        let profile =
            "[default]\nregion=eu-west-1\nendpoint_url=https://own\naws_access_key_id=profile\naws_session_token=t";
        fs::write(&file, profile).expect("written");
        let found = |more: &[(&str, &str)]| {
            let files = [("AWS_CONFIG_FILE", &*file), ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")];
            let variables = files.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let settings = AwsSettings::from_variables(variables.collect()).expect("valid");
            let names = ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", ENDPOINTS[0]];
            names.map(|name| settings.get(name).unwrap_or("-")).join(" ")
        };
        assert_eq!(found(&[("AWS_ACCESS_KEY_ID", "variable")]), "variable - eu-west-1 https://own");
        assert_eq!(found(&[("AWS_WEB_IDENTITY_TOKEN_FILE", "/token")]), "- - eu-west-1 https://own");
        assert_eq!(found(&[(CREDENTIALS[3], "/task"), ("AWS_REGION", "us-east-2")]), "profile t us-east-2 https://own");
        assert_eq!(found(&[("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")]), "profile t eu-west-1 -");
    }
}
