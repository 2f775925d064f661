//! What `zkd top` knows: the members of the ensemble, and the latest response of each.

use std::collections::HashMap;
use std::time::Instant;

use serde_json::{Value, json};
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{Member, Overview};
use zkd_client::admin_api::top::merge;

use super::layout::TopView;
use super::lists::{LISTS, TopRow};
use crate::common::remote::{admin_of, member_with_id};

/// A member's response to `top`, or the reason why there is none.
pub(super) struct TopResponse {
    /// See [`Member::name`].
    pub(super) member: String,
    document: Result<Value, String>,
    at: Instant,
}

impl TopResponse {
    pub(super) async fn ask(connector: &Connector, member: &Member) -> Self {
        let document = async { anyhow::Ok(connector.get_with_login(admin_of(member)?, "top").await?) }.await;
        Self { member: member.name(), document: document.map_err(|error| error.to_string()), at: Instant::now() }
    }
}

/// The members that are shown, and their responses.
pub(super) struct TopSample {
    /// `--member`.
    only: Option<i64>,
    verdict: String,
    members: Vec<Member>,
    responses: HashMap<String, TopResponse>,
}

impl TopSample {
    pub(super) fn new(only: Option<i64>) -> Self {
        Self { only, verdict: "Asking the members…".to_owned(), members: Vec::new(), responses: HashMap::new() }
    }

    /// # Errors
    /// If `--member` names no member.
    pub(super) fn set_overview(&mut self, overview: Overview) -> anyhow::Result<()> {
        self.members = match self.only {
            Some(id) => vec![member_with_id(&overview, id)?.clone()],
            None => overview.members,
        };
        self.verdict = overview.verdict.text;
        let answering: Vec<_> = self.answering().map(Member::name).collect();
        self.responses.retain(|name, _| answering.contains(name));
        Ok(())
    }

    pub(super) fn add(&mut self, response: TopResponse) {
        self.responses.insert(response.member.clone(), response);
    }

    /// The members that are worth asking.
    pub(super) fn answering(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.info.is_some())
    }

    /// Whether all of those have responded or failed.
    pub(super) fn is_complete(&self) -> bool {
        self.answering().all(|member| self.responses.contains_key(&member.name()))
    }

    /// A server computes rates from two requests. Without an earlier one, it gives each client's mean since it connected.
    pub(super) fn lacks_rates(&self, member: &Member) -> bool {
        self.document(member).is_ok_and(|document| document.get("requests").is_some_and(Value::is_null))
    }

    fn document<'a>(&'a self, member: &'a Member) -> Result<&'a Value, &'a str> {
        match (&member.error, self.responses.get(&member.name())) {
            (Some(error), _) => Err(error),
            (None, Some(response)) => response.document.as_ref().map_err(String::as_str),
            (None, None) => Err("no response yet"),
        }
    }

    /// # Errors
    /// If there is nothing to show, with each member's reason.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let reason = |member| self.document(member).err().map(|reason| format!("{}: {reason}", Member::name(member)));
        match self.members.iter().map(reason).collect::<Option<Vec<_>>>() {
            Some(reasons) => anyhow::bail!("cannot query any admin server ({})", reasons.join("; ")),
            None => Ok(()),
        }
    }

    pub(super) fn view(&self) -> TopView {
        let answered = || self.members.iter().filter_map(|member| Some((member, self.document(member).ok()?)));
        let missing = |member: &Member| Some((member.name(), self.document(member).err()?.to_owned()));
        TopView {
            verdict: self.verdict.clone(),
            age: answered().filter_map(|(member, _)| Some(self.responses.get(&member.name())?.at.elapsed())).max(),
            members: self.members.iter().map(|member| self.member_row(member)).collect(),
            missing: self.members.iter().filter_map(missing).collect(),
            lists: LISTS
                .each_ref()
                .map(|list| merge(list.name, answered().map(|(member, document)| (member.id, document)))),
        }
    }

    fn member_row(&self, member: &Member) -> TopRow {
        let (info, document) = (member.info.as_ref().filter(|_| !member.is_foreign), self.document(member));
        let fields = [
            ("id", json!(member.id)),
            ("address", json!(member.address)),
            ("role", json!(info.map(|info| &info.role))),
            ("clients", json!(info.map(|info| info.clients))),
            ("requests", json!(document.ok().map(|document| &document["requests"]))),
            ("latency_ms", json!(info.map(|info| (info.latency_ms * 10.0).round() / 10.0))),
            ("event_loop_percent", json!(document.ok().map(|document| &document["event_loop_percent"]))),
            ("error", json!(document.err())),
        ];
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// The response of the server that the user has named, with the whole ensemble in the field `ensemble`. If that server has
    /// not responded, the field `error` says why.
    pub(super) fn json(&self) -> Value {
        let named = self.members.iter().min_by_key(|member| (!member.named, self.document(member).is_err()));
        let mut document = match named.map_or(Err("no server was named"), |member| self.document(member)) {
            Ok(document) => document.clone(),
            Err(reason) => json!({ "error": reason }),
        };
        let TopView { members, lists, .. } = self.view();
        let mut ensemble: TopRow =
            LISTS.iter().zip(lists).map(|(list, rows)| (list.name.to_owned(), json!(rows))).collect();
        ensemble.insert("members".to_owned(), json!(members));
        document["ensemble"] = ensemble.into();
        document
    }
}
