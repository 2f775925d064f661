//! The response of `access_list`, which `zkd access` and the console read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admin_api::overview::server_names;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum AccessKind {
    Operator,
    Application,
    Revocation,
    /// The certificate of a connected client.
    Certificate,
}

impl AccessKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Application => "application",
            Self::Revocation => "revocation",
            Self::Certificate => "certificate",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct AccessEntry {
    pub kind: AccessKind,
    /// `SCHEME:NAME` without secrets, or a description of a group.
    pub identity: String,
    /// For a person to read: the setting that it comes from, and what it allows or refuses.
    pub details: String,
    /// When a certificate expires, as in RFC 3339.
    pub expires: Option<String>,
    /// How many clients are connected with a certificate.
    pub connections: u64,
    /// The members that report it. Empty on a standalone server.
    pub servers: Vec<i64>,
}

impl AccessEntry {
    pub const fn new(kind: AccessKind, identity: String, details: String) -> Self {
        Self { kind, identity, details, expires: None, connections: 0, servers: Vec::new() }
    }
}

/// What the list answers first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum AccessQuestion {
    Connect,
    Write,
    Download,
    /// Whether servers follow that are not members.
    Follow,
    /// Whether a client can resume the session of another.
    Resume,
}

impl AccessQuestion {
    const ALL: [Self; 5] = [Self::Connect, Self::Write, Self::Download, Self::Follow, Self::Resume];

    const fn text(self) -> &'static str {
        match self {
            Self::Connect => "Can anybody connect without authentication?",
            Self::Write => "Can anybody write without authentication?",
            Self::Download => "Can anybody download the database without authentication?",
            Self::Follow => "Are any non-members following the leader?",
            Self::Resume => "Can a client take over the session of another?",
        }
    }
}

/// One member's reason to answer a question with yes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct Opening {
    pub question: AccessQuestion,
    /// It continues "The server".
    pub reason: String,
}

/// The answer to a question for the whole ensemble.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct AccessAnswer {
    pub question: AccessQuestion,
    /// `None` if no member says yes, and some have not told.
    pub is_yes: Option<bool>,
    /// The question, the answer and its reasons, for a person to read.
    pub text: String,
}

impl AccessAnswer {
    /// `members` has the ID of each member, and its openings if it has told them.
    fn new(question: AccessQuestion, members: &[(Option<i64>, Option<&[Opening]>)]) -> Self {
        let mut reasons = BTreeMap::<&str, Vec<i64>>::new();
        for (id, openings) in members {
            for opening in openings.unwrap_or_default().iter().filter(|opening| opening.question == question) {
                reasons.entry(&opening.reason).or_default().extend(id);
            }
        }
        let silent: Vec<_> = members.iter().filter(|(_, openings)| openings.is_none()).map(|(id, _)| *id).collect();
        let (is_yes, word) = match (reasons.is_empty(), silent.is_empty()) {
            (false, _) => (Some(true), "Yes"),
            (true, true) => (Some(false), "No"),
            (true, false) => (None, "Unknown"),
        };
        let mut text = format!("{} {word}.", question.text());
        for (reason, ids) in reasons {
            let place =
                if ids.is_empty() { "The server".to_owned() } else { format!("On {}, zkd", server_names(&ids)) };
            text += &format!(" {place} {reason}.");
        }
        if is_yes.is_none() {
            let ids: Option<Vec<_>> = silent.into_iter().collect();
            let names = ids.map_or_else(|| "a server".to_owned(), |ids| server_names(&ids));
            text += &format!(" It was not checked on {names}.");
        }
        Self { question, is_yes, text }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct AccessList {
    /// Only in a merged list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub answers: Vec<AccessAnswer>,
    /// Only in one member's list, from 0.6.0 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub openings: Option<Vec<Opening>>,
    /// The same for [`AccessQuestion::Resume`], which 0.6.0 neither answers nor can read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_openings: Option<Vec<Opening>>,
    pub entries: Vec<AccessEntry>,
}

impl AccessList {
    /// The openings that answer a question, if this member knows it.
    fn told(&self, question: AccessQuestion) -> Option<&[Opening]> {
        if question == AccessQuestion::Resume { self.session_openings.as_deref() } else { self.openings.as_deref() }
    }

    /// Makes one sorted list of those of all members. Each has its ID, and its list if it has responded.
    pub fn merge(members: Vec<(Option<i64>, Option<Self>)>) -> Self {
        let answer = |question| {
            let told: Vec<_> =
                members.iter().map(|(id, list)| (*id, list.as_ref().and_then(|list| list.told(question)))).collect();
            AccessAnswer::new(question, &told)
        };
        let answers = AccessQuestion::ALL.map(answer).into();
        let lists = members.into_iter().filter_map(|(_, list)| list);
        let mut all = BTreeMap::<_, AccessEntry>::new();
        for entry in lists.flat_map(|list| list.entries) {
            let key = (entry.kind, entry.expires.clone(), entry.identity.clone(), entry.details.clone());
            match all.get_mut(&key) {
                Some(known) => {
                    known.connections = known.connections.saturating_add(entry.connections);
                    known.servers.extend(entry.servers);
                    known.servers.dedup();
                }
                None => drop(all.insert(key, entry)),
            }
        }
        Self { answers, openings: None, session_openings: None, entries: all.into_values().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_with_an_earlier_release_leaves_the_takeover_of_sessions_unknown() {
        let list = |text| Some(serde_json::from_str(text).expect("a list"));
        let new = list(r#"{"openings": [], "session_openings": [], "entries": []}"#);
        let merged = AccessList::merge(vec![(Some(1), new), (Some(2), list(r#"{"openings": [], "entries": []}"#))]);
        for answer in merged.answers {
            assert_eq!(answer.is_yes, (answer.question != AccessQuestion::Resume).then_some(false), "{}", answer.text);
        }
    }

    #[test]
    fn one_open_member_makes_a_yes_and_only_all_closed_ones_make_a_no() {
        let open = [Opening { question: AccessQuestion::Write, reason: "is open".to_owned() }];
        let answer = |second: Option<&[Opening]>| {
            let answer = AccessAnswer::new(AccessQuestion::Write, &[(Some(1), Some(&[])), (Some(2), second)]);
            (answer.is_yes, answer.text.split_once("? ").expect("a question").1.to_owned())
        };
        assert_eq!(answer(Some(&open)), (Some(true), "Yes. On server 2, zkd is open.".to_owned()));
        assert_eq!(answer(Some(&[])), (Some(false), "No.".to_owned()));
        assert_eq!(answer(None), (None, "Unknown. It was not checked on server 2.".to_owned()));
    }
}
