//! The ensemble that a command talks to: finding its members, running actions on them, and printing the results.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use futures_util::future::join_all;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use tokio::runtime::Runtime;
use zkd_client::Security;
use zkd_client::admin_api::http_client::{ActionEvent, AdminError, AdminUrl, Connector, Credentials};
use zkd_client::admin_api::overview::{Absence, Member, Overview, Targets, collect};
use zkd_client::admin_api::parameters::ZnodePath;
use zkd_client::admin_api::{Action, SettingsChanged};
use zkd_core::config::ValueContext;
use zkd_io::terminal::safe_text::{Safe, SafeLines, json_document};
use zkd_io::terminal::signals::runtime;
use zkd_io::terminal::{print_error_line, print_text};

use super::contract::{Format, Outcome};

type ResponsesById<A> = Vec<(Option<i64>, <A as Action>::Response)>;

/// The servers that the user has named, and how to reach them.
pub(crate) struct Remote {
    pub(crate) connector: Connector,
    pub(crate) targets: Targets,
    /// TLS and SASL for client sessions, as the options ask for them. A member's `client` may have TLS from a zoo.cfg instead.
    pub(crate) security: Security,
    /// The logins for client sessions.
    pub(crate) logins: Vec<Credentials>,
    pub(crate) json: bool,
    runtime: Runtime,
}

impl Remote {
    pub(crate) fn new(
        connector: Connector,
        targets: Targets,
        security: Security,
        logins: Vec<Credentials>,
        json: bool,
    ) -> anyhow::Result<Self> {
        Ok(Self { connector, targets, security, logins, json, runtime: runtime()? })
    }

    /// Runs requests, for example to several members at once.
    pub(crate) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Asks all members for their state.
    pub(crate) fn survey(&self) -> Overview {
        self.block_on(collect(&self.connector, &self.targets))
    }

    /// The same, for a command that needs at least one member.
    ///
    /// # Errors
    /// If none answers.
    pub(crate) fn overview(&self) -> anyhow::Result<Overview> {
        let overview = self.survey();
        if overview.members.iter().all(|member| member.info.is_none()) {
            let mut by_reason = BTreeMap::<_, Vec<_>>::new();
            for member in &overview.members {
                by_reason.entry(member.error.as_deref().unwrap_or_default()).or_default().push(&*member.address);
            }
            let reasons: Vec<_> =
                by_reason.iter().map(|(why, places)| format!("{}: {why}", places.join(", "))).collect();
            let may_run = |absence| matches!(absence, Absence::NotAsked | Absence::BadCertificate);
            let is_absent = overview.members.iter().all(|member| !may_run(member.absence));
            let advice = if is_absent { "; name a running member with --server" } else { "" };
            bail!("no server answers ({}){advice}", reasons.join("; "));
        }
        if let Some(root) = self.chroot(&overview).map(Safe) {
            print_error_line(format!(
                "zkd: the chroot {root} applies only to paths that you name; all else concerns the whole ensemble"
            ));
        }
        Ok(overview)
    }

    /// Runs an action on a member, and prints its progress to standard error. Returns its result, also as the server has sent it.
    ///
    /// # Errors
    /// If the member cannot be reached, refuses, or fails.
    pub(crate) fn act<A: Action>(&self, member: &Member, request: &A) -> anyhow::Result<(A::Response, Value)> {
        self.block_on(self.call(member, request, |event| {
            if let ActionEvent::Progress(text) = event {
                print_error_line(SafeLines(&text).to_string());
            }
        }))
    }

    /// The same for an action that changes the shared settings.
    ///
    /// # Errors
    /// See [`Self::act`].
    pub(crate) fn change_settings(
        &self,
        member: &Member,
        request: &impl Action<Response = SettingsChanged>,
    ) -> anyhow::Result<Outcome> {
        let (result, json) = self.act(member, request)?;
        Ok(Outcome::of_response(result.changed, &json))
    }

    /// Runs an action on a member, and passes on what it reports meanwhile. Returns its result.
    ///
    /// # Errors
    /// See [`Self::act`].
    pub(crate) async fn call<A: Action>(
        &self,
        member: &Member,
        request: &A,
        on_event: impl FnMut(ActionEvent),
    ) -> anyhow::Result<(A::Response, Value)> {
        let result = self.connector.act((admin_of(member)?, member.id), A::NAME, &request.parameters(), on_event).await;
        let advice = if self.connector.has_password() {
            "Check the name and the password"
        } else {
            "Log in, for example with --auth digest:super:PASSWORD, or run the command as root on its host"
        };
        let json = result.map_err(|error| match &error {
            AdminError::Refused { status: StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, why } => {
                anyhow!("{} refuses the login ({why}). {advice}", member.name())
            }
            _ => error.into(),
        })?;
        Ok((A::Response::deserialize(&json).context("cannot read the response")?, json))
    }

    /// Sends a request to all members, or only to one. Returns their ids and responses, and whether all have responded. The others
    /// are named on standard error.
    ///
    /// # Errors
    /// If there is no member `only`.
    pub(crate) fn ask_members<A: Action>(
        &self,
        overview: &Overview,
        only: Option<i64>,
        request: &A,
    ) -> anyhow::Result<(ResponsesById<A>, bool)> {
        let members = match only {
            Some(id) => vec![member_with_id(overview, id)?],
            None => overview.members.iter().filter(|member| overview.belongs(member)).collect(),
        };
        let responses = self.block_on(join_all(members.iter().map(|member| self.call(member, request, drop))));
        let responses = members.iter().zip(responses).filter_map(|(member, response)| {
            let report =
                |error| print_error_line(Safe(&format!("zkd: {} is left out: {error:#}", member.name())).to_string());
            response.map(|(response, _)| (member.id, response)).map_err(report).ok()
        });
        let responses: Vec<_> = responses.collect();
        let is_complete = responses.len() == members.len();
        Ok((responses, is_complete))
    }

    /// The chroot in the connection string, if there is one. After an admin port, a path is `admin.commandURL` instead.
    pub(crate) fn chroot(&self, overview: &Overview) -> Option<&str> {
        let path = &*self.targets.path;
        let is_of_commands = |member: &Member| member.admin.as_ref().is_some_and(|url| url.commands == path);
        Some(path).filter(|path| !path.is_empty() && !overview.members.iter().any(is_of_commands))
    }

    /// The full path of a znode that the user has named.
    pub(crate) fn znode(&self, overview: &Overview, path: &str) -> ZnodePath {
        ZnodePath(
            self.chroot(overview)
                .map_or_else(|| path.to_owned(), |root| format!("{root}{}", path.trim_end_matches('/'))),
        )
    }

    /// Prints the outcome of a change. See [`Outcome::print`].
    pub(crate) fn report(&self, outcome: Outcome) -> anyhow::Result<ExitCode> {
        outcome.print(Format::of(self.json))
    }

    /// Prints the result of an action that changes nothing: its message, or all of it as JSON.
    ///
    /// # Errors
    /// None in practice: the result came as JSON.
    pub(crate) fn finish(&self, result: &Value) -> anyhow::Result<ExitCode> {
        let message = result["message"].as_str().unwrap_or_default().trim_end();
        print_text(&if self.json { json_document(result)? } else { format!("{}\n", SafeLines(message)) });
        Ok(ExitCode::SUCCESS)
    }
}

/// The admin server of a member.
///
/// # Errors
/// If it is not known, with the reason.
pub(crate) fn admin_of(member: &Member) -> anyhow::Result<&AdminUrl> {
    let name = member.name();
    match (&member.admin, &member.info) {
        (Some(url), _) => Ok(url),
        (None, Some(_)) if member.is_foreign => bail!(
            "{name} is not at {}: a server of another ensemble answers there, so nothing was sent to it; name the right address \
             with --server",
            member.address
        ),
        (None, None) => bail!("{name} does not answer ({})", member.error.as_deref().unwrap_or_default()),
        (None, Some(info)) => match info.ports.as_ref().map(|ports| &ports.admin) {
            None => {
                bail!("{name} runs Apache ZooKeeper or an older release of zkd, which does not name its admin server")
            }
            Some(None) => {
                bail!("{name} has no admin server: it is disabled (admin.enableServer), or its port was in use")
            }
            Some(Some(url)) => {
                bail!("the admin server of {name} listens only on its own host ({url}); run this command there")
            }
        },
    }
}

/// What a member's report says about the meaning of values.
pub(crate) fn value_context(member: &Member) -> ValueContext {
    member.info.as_ref().map(|info| ValueContext::reported(&info.settings)).unwrap_or_default()
}

/// The member with this id.
///
/// # Errors
/// If there is none.
pub(crate) fn member_with_id(overview: &Overview, id: i64) -> anyhow::Result<&Member> {
    overview.member(id).ok_or_else(|| {
        let ids: Vec<_> = overview.members.iter().filter_map(|member| Some(member.id?.to_string())).collect();
        match &*ids {
            [] => anyhow!("there is no server {id}: the named server is standalone, or does not list the members"),
            ids => anyhow!("there is no server {id}; the members are {}", ids.join(", ")),
        }
    })
}

/// A member for an action that works through any of them. It prefers one that the user has named, since the user's rights may
/// apply only there, and avoids `avoided`.
///
/// # Errors
/// If no member answers.
pub(crate) fn any_member(overview: &Overview, avoided: Option<i64>) -> anyhow::Result<&Member> {
    let rank = |member: &&Member| {
        let is_current = member.info.as_ref().is_some_and(|info| info.ports.is_some());
        (member.admin.is_some() && is_current, member.serves(), avoided.is_none() || member.id != avoided, member.named)
    };
    let answering = overview.members.iter().rev().filter(|member| member.info.is_some());
    answering.max_by_key(rank).ok_or_else(|| anyhow!("no server answers"))
}
