//! Checks before an import writes that the server accepts its longest request.
//!
//! The client protocol does not report `jute.maxbuffer`. So the import sends a read of the same length, which changes nothing: zkd
//! refuses one that is too long with an error, and other servers close the connection.

use anyhow::bail;
use zkd_client::{ClientError, Watch};
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::safe_text::Safe;

use super::compare::ImportTarget;
use super::connect::explain;
use super::import_file::ImportFile;
use super::path_below;
use super::survey::Survey;
use super::write::{BATCH_BYTES, ImportChange};

/// No server works with a lower limit, so shorter requests are not tried.
const ALWAYS_ACCEPTED_BYTES: usize = 1024;
/// The longest request that the client sends, without its length field.
pub(super) const CLIENT_BYTES_MAX: usize = (64 << 20) - 4;
/// The bytes of an `exists` request besides its path.
const EXISTS_BYTES: usize = 13;
/// More than a request needs for a znode besides the path, the data and the file's ACL.
const OVERHEAD_BYTES_MAX: usize = 200;

/// Returns how many bytes a request with several znodes may have.
///
/// # Errors
/// If a znode that `survey.steps` writes is too large, or the server does not respond.
pub(super) fn check_sizes(
    file: &mut ImportFile,
    survey: &Survey,
    target: &ImportTarget<'_>,
    import_id: &str,
) -> anyhow::Result<usize> {
    let overhead = OVERHEAD_BYTES_MAX + target.client.server_path(target.root).len();
    let all = survey.total_bytes.saturating_add(overhead.saturating_mul(survey.steps.len()));
    if is_accepted(target, (survey.largest_bytes + overhead).max(all.min(BATCH_BYTES)))? {
        return Ok(BATCH_BYTES);
    }
    let (mut bytes, mut largest) = (0, None);
    file.each_znode(target.identities, |index, znode| {
        let change = ImportChange::new(path_below(target.root, &znode.path), znode, survey.steps[index], import_id);
        let needed = change.longest_request(target.client, survey.steps[index]);
        if needed > bytes {
            (bytes, largest) = (needed, Some((index, change.path)));
        }
        Ok(())
    })?;
    let Some((index, path)) = largest else { return Ok(BATCH_BYTES) };
    if is_accepted(target, bytes)? {
        return Ok(bytes.clamp(ALWAYS_ACCEPTED_BYTES, BATCH_BYTES));
    }
    let remedy = match bytes > CLIENT_BYTES_MAX {
        true => "zkd import sends at most 64 MiB; remove the znode from the file".to_owned(),
        false => format!(
            "the server does not accept one of that size; raise jute.maxbuffer to at least {bytes} on all servers, or remove \
             the znode from the file"
        ),
    };
    let (name, place, path) = (file.name(), survey.place(index), Safe(&path));
    bail!("nothing was written: {name}, {place}: {path} needs a request of {bytes} bytes, and {remedy}")
}

fn is_accepted(target: &ImportTarget<'_>, bytes: usize) -> anyhow::Result<bool> {
    if !(ALWAYS_ACCEPTED_BYTES + 1..=CLIENT_BYTES_MAX).contains(&bytes) {
        return Ok(bytes <= ALWAYS_ACCEPTED_BYTES);
    }
    let client = target.client;
    let mut path = "/zkd-import/size-check".to_owned();
    path += &"-".repeat(bytes.saturating_sub(EXISTS_BYTES + client.server_path(&path).len()));
    let ask = || client.exists(&path, Watch::No);
    match client.wait_or_repeat(ask(), ask) {
        Ok(_) => Ok(true),
        // A confined application may not look there, but the server has read the request.
        Err(error) if error.is(ErrorCode::NO_AUTH) => Ok(true),
        Err(error) if error.is(ErrorCode::BAD_ARGUMENTS) => Ok(false),
        // The server is still there, so the request was the cause.
        Err(error) if error.is(ErrorCode::CONNECTION_LOSS) && client.wait_until_connected() => Ok(false),
        Err(ClientError::Code { code, .. }) => Err(explain(client, ClientError::Code { code, path: None })),
        Err(error) => Err(error.into()),
    }
}
