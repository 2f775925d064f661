//! The second pass: compares each znode of the file with the server's, and decides what to do with it.

use std::borrow::Cow;
use std::collections::VecDeque;

use clap::ValueEnum;
use zkd_client::Client;
use zkd_client::tree::ReadAhead;
use zkd_core::wire::proto::{Acl, ErrorCode, Perms};
use zkd_io::terminal::interrupt::Interrupt;

use super::connect::explain;
use super::export::{hides_hashes, is_open};
use super::format::Counters;
use super::identities::{IMPORT_USER, SessionIdentities};
use super::import_file::ImportFile;
use super::live_znode::{AskedZnode, LiveZnode, exists};
use super::path_below;
use super::survey::{Steps, Survey};
use crate::common::acl_text::entry_text;
use crate::common::progress::Progress;

/// What an import does if the server has a znode with other data or another ACL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum OnConflict {
    /// Fail without writing anything.
    Refuse,
    /// Keep the server's znode.
    Skip,
    /// Replace its data and ACL with those in the file.
    Replace,
}

/// How a znode of the file differs from the server's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Difference {
    Missing,
    /// The data of the server, and those of the file. `None` is null.
    Data(Option<Vec<u8>>, Option<Vec<u8>>),
    /// The server's ACL, and the file's.
    Acl(String, String),
    /// The server's znode is ephemeral, and can disappear at any time.
    Ephemeral,
    /// This client may not read it.
    Unreadable,
}

/// The sums of a comparison.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Counts {
    pub(super) same: u64,
    pub(super) missing: u64,
    /// Znodes that the server has, but with other data or another ACL.
    pub(super) different: u64,
}

/// The place where an import writes.
pub(super) struct ImportTarget<'a> {
    pub(super) client: &'a Client,
    /// The znode that the file calls `/`.
    pub(super) root: &'a str,
    pub(super) identities: &'a SessionIdentities,
}

/// Fills `survey.steps` without reading the file, if the whole subtree is new and no ACL gets in the way. Otherwise returns `None`.
///
/// # Errors
/// If the server does not respond.
pub(super) fn plan_new_subtree(survey: &mut Survey, target: &ImportTarget<'_>) -> anyhow::Result<Option<Counts>> {
    if survey.has_strict_acls || exists(target.client, target.root)? {
        return Ok(None);
    }
    for steps in survey.steps.iter_mut().filter(|steps| steps.has(Steps::IS_ZNODE)) {
        steps.reset();
        steps.add(Steps::CREATE);
    }
    Ok(Some(Counts { missing: survey.znodes, ..Counts::default() }))
}

/// Compares all znodes and fills `survey.steps`. `report` gets each difference with the path on the server.
///
/// # Errors
/// If the server cannot be read, the user stops the command, or `report` fails.
pub(super) fn compare(
    file: &mut ImportFile,
    survey: &mut Survey,
    target: &ImportTarget<'_>,
    on_conflict: OnConflict,
    (progress, interrupt): (&mut Progress, &Interrupt),
    report: &mut dyn FnMut(&str, &Difference) -> anyhow::Result<()>,
) -> anyhow::Result<Counts> {
    let ImportTarget { client, root, identities } = target;
    // If the whole subtree is new, there is nothing to read.
    let root_exists = exists(client, root)?;
    survey.steps.iter_mut().for_each(Steps::reset);
    let mut comparison = ImportComparison { target, survey, on_conflict, report, counts: Counts::default() };
    let mut read_ahead = ReadAhead::default();
    let mut asked: VecDeque<Compared> = VecDeque::new();
    file.each_znode(identities, |index, znode| {
        interrupt.check()?;
        progress.add(1);
        let path = path_below(root, &znode.path);
        if !root_exists {
            return comparison.decide(index, &path, znode.acl.as_deref(), znode.counters, &[Difference::Missing]);
        }
        while asked.len() >= read_ahead.limit() {
            if let Some(compared) = asked.pop_front() {
                comparison.finish(compared, &mut read_ahead)?;
            }
        }
        let survey = &mut *comparison.survey;
        let is_missing = survey.parent_of(&znode.path).is_some_and(|parent| survey.steps[parent].has(Steps::CREATE));
        if is_missing {
            // Its children need to know that now. It still waits for its turn, so that differences are reported in order.
            survey.steps[index].add(Steps::CREATE);
        }
        asked.push_back(Compared {
            index,
            data: znode.data.map(Cow::into_owned),
            acl: znode.acl.map(|acl| acl.into_iter().map(owned).collect()),
            counters: znode.counters,
            asked: (!is_missing).then(|| AskedZnode::ask(client, path.clone())),
            path,
        });
        Ok(())
    })?;
    for compared in asked {
        comparison.finish(compared, &mut read_ahead)?;
    }
    Ok(comparison.counts)
}

/// A znode of the file, while the server is asked for its own.
struct Compared {
    index: usize,
    data: Option<Vec<u8>>,
    acl: Option<Vec<Acl<'static>>>,
    counters: Counters,
    /// `None` if the server lacks its parent.
    asked: Option<AskedZnode>,
    path: String,
}

struct ImportComparison<'a> {
    target: &'a ImportTarget<'a>,
    survey: &'a mut Survey,
    on_conflict: OnConflict,
    report: &'a mut dyn FnMut(&str, &Difference) -> anyhow::Result<()>,
    counts: Counts,
}

impl ImportComparison<'_> {
    /// Waits for the server's znode.
    fn finish(&mut self, compared: Compared, read_ahead: &mut ReadAhead) -> anyhow::Result<()> {
        let Compared { index, data, acl, counters, asked, path } = compared;
        let client = self.target.client;
        // The file's data waits in memory too.
        let mut bytes = data.as_ref().map_or(0, Vec::len);
        let differences = match asked.map_or(Ok(None), |asked| asked.wait(client)) {
            Ok(None) => vec![Difference::Missing],
            Ok(Some(live)) if live.stat.ephemeral_owner != 0 => vec![Difference::Ephemeral],
            Ok(Some(live)) => {
                bytes = bytes.max(live.data.as_ref().map_or(0, Vec::len));
                let differences = differences(&live, data.as_deref(), acl.as_deref());
                if differences.is_empty() && has_import_entry(&live.acl) {
                    // An import like this one was interrupted before it has set the ACL.
                    self.survey.steps[index].add(Steps::SET_ACL);
                }
                differences
            }
            Err(error) if error.is(ErrorCode::NO_AUTH) => vec![Difference::Unreadable],
            Err(error) => return Err(explain(client, error)),
        };
        read_ahead.learn(bytes);
        self.decide(index, &path, acl.as_deref(), counters, &differences)
    }

    fn decide(
        &mut self,
        index: usize,
        path: &str,
        acl: Option<&[Acl<'_>]>,
        counters: Counters,
        differences: &[Difference],
    ) -> anyhow::Result<()> {
        let steps = &mut self.survey.steps[index];
        match differences {
            [] => self.counts.same += 1,
            [Difference::Missing] => {
                self.counts.missing += 1;
                steps.add(Steps::CREATE);
                let needed = if steps.has(Steps::HAS_CHILDREN) { Perms::READ | Perms::CREATE } else { Perms::READ };
                if !self.target.identities.have(needed | counters.needed_perms(), acl) {
                    steps.add(Steps::SET_ACL);
                }
            }
            _ => self.counts.different += 1,
        }
        for difference in differences {
            (self.report)(path, difference)?;
            if self.on_conflict == OnConflict::Replace {
                match difference {
                    Difference::Data(..) => steps.add(Steps::SET_DATA),
                    Difference::Acl(..) => steps.add(Steps::SET_ACL),
                    Difference::Unreadable => {
                        steps.add(Steps::SET_DATA);
                        steps.add(Steps::SET_ACL);
                    }
                    Difference::Missing | Difference::Ephemeral => {}
                }
            }
        }
        Ok(())
    }
}

fn differences(live: &LiveZnode, data: Option<&[u8]>, acl: Option<&[Acl<'_>]>) -> Vec<Difference> {
    let mut differences = Vec::new();
    if live.data.as_deref() != data {
        differences.push(Difference::Data(live.data.clone(), data.map(<[u8]>::to_vec)));
    }
    if acl.is_none() && is_open(&live.acl) {
        return differences;
    }
    let open = [Acl { perms: Perms::ALL, scheme: Some("world".into()), id: Some("anyone".into()) }];
    let hides_hashes = hides_hashes(&live.acl);
    let texts = |acl: &[Acl<'_>]| {
        let entries = acl.iter().filter(|entry| !is_import_entry(entry));
        let mut texts: Vec<_> = entries.map(|entry| entry_text(&without_hash(entry, hides_hashes))).collect();
        texts.sort_unstable();
        texts.dedup();
        texts.join(",")
    };
    let (before, after) = (texts(&live.acl), texts(acl.unwrap_or(&open)));
    if before != after {
        differences.push(Difference::Acl(before, after));
    }
    differences
}

/// The entry as the server shows it to a client without the ADMIN permission.
fn without_hash<'a>(entry: &'a Acl<'a>, hides_hashes: bool) -> Cow<'a, Acl<'a>> {
    match (entry.scheme.as_deref(), entry.id.as_deref()) {
        (Some("digest"), Some(id)) if hides_hashes => {
            let user = id.split(':').next().unwrap_or_default();
            Cow::Owned(Acl { id: Some(format!("{user}:x").into()), ..entry.clone() })
        }
        _ => Cow::Borrowed(entry),
    }
}

/// Whether this is the temporary entry that lets an interrupted import resume.
fn is_import_entry(entry: &Acl<'_>) -> bool {
    let user = entry.id.as_deref().and_then(|id| id.split_once(':')).map(|(user, _)| user);
    entry.scheme.as_deref() == Some("digest") && user == Some(IMPORT_USER)
}

fn has_import_entry(acl: &[Acl<'_>]) -> bool {
    acl.iter().any(is_import_entry)
}

fn owned(entry: Acl<'_>) -> Acl<'static> {
    let own = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
    Acl { perms: entry.perms, scheme: entry.scheme.map(own), id: entry.id.map(own) }
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::proto::Stat;

    use super::*;
    use crate::common::acl_text::parse_list;

    fn acl(text: &str) -> Vec<Acl<'static>> {
        parse_list(text.split(',')).expect(text)
    }

    /// The difference of the ACLs alone.
    fn is_same_acl(live: &str, wanted: Option<&str>) -> bool {
        let live = LiveZnode { data: None, stat: Stat::default(), owner: None, acl: acl(live) };
        differences(&live, None, wanted.map(acl).as_deref()).is_empty()
    }

    #[test]
    fn acls_are_compared_by_what_they_mean() {
        assert!(is_same_acl("world:anyone:cdrwa", None));
        assert!(!is_same_acl("world:anyone:r", None) && !is_same_acl("world:anyone:cdrwa", Some("world:anyone:r")));
        assert!(is_same_acl("ip:10.0.0.1:r,world:anyone:r", Some("world:anyone:r,ip:10.0.0.1:r,world:anyone:r")));
        // A client without the ADMIN permission does not see hashes.
        assert!(is_same_acl("digest:bob:x:r,world:anyone:r", Some("digest:bob:hash=:r,world:anyone:r")));
        assert!(!is_same_acl("digest:bob:x:r", Some("digest:ann:hash=:r")));
        assert!(!is_same_acl("digest:bob:other=:r", Some("digest:bob:hash=:r")));
        // An interrupted import has left its own entry.
        assert!(is_same_acl("world:anyone:r,digest:zkd-import:hash=:cdrwa", Some("world:anyone:r")));
    }

    #[test]
    fn null_and_empty_data_differ() {
        let live =
            LiveZnode { data: Some(Vec::new()), stat: Stat::default(), owner: None, acl: acl("world:anyone:cdrwa") };
        assert_eq!(differences(&live, Some(b""), None), []);
        assert_eq!(differences(&live, None, None), [Difference::Data(Some(Vec::new()), None)]);
    }
}
