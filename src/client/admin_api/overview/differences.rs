//! Compares the settings that must be the same on all members.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::{Member, MemberInfo, Overview};
use crate::admin_api::http_client::Connector;

type Values = BTreeMap<String, String>;

/// A sentence for each setting that differs. Apache's servers and older releases report none.
pub fn differing_settings(members: &[Member]) -> Vec<String> {
    differences(members.iter().filter_map(|member| Some((member.id?, &member.info.as_ref()?.settings))), true)
}

fn differences<'a>(members: impl Iterator<Item = (i64, &'a Values)>, shows_values: bool) -> Vec<String> {
    let mut all = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for (id, values) in members {
        values.iter().for_each(|(key, value)| all.entry(key).or_default().entry(value).or_default().push(id));
    }
    let sentences = all.into_iter().filter(|(_, values)| values.len() > 1).map(|(key, values)| {
        let mut groups: Vec<_> = values.into_iter().map(|(value, ids)| (ids, value)).collect();
        groups.sort_unstable();
        let parts = groups.iter().enumerate().map(|(at, (ids, value))| {
            let hidden = if at == 0 { "one value" } else { "another" };
            format!("{} on {}", if shows_values { value } else { hidden }, server_names(ids))
        });
        format!("The setting {key} differs: {}.", parts.collect::<Vec<_>>().join("; "))
    });
    sentences.collect()
}

/// "server 2", or "servers 1, 3".
pub fn server_names(ids: &[i64]) -> String {
    let list = ids.iter().map(i64::to_string).collect::<Vec<_>>().join(", ");
    format!("{} {list}", if ids.len() == 1 { "server" } else { "servers" })
}

impl Overview {
    /// A sentence for each difference in superusers and operators. The admin servers tell those only to an operator.
    pub async fn differing_secrets(&self, connector: &Connector) -> Vec<String> {
        let answers = self.members.iter().map(|member| async move {
            member.info.as_ref().filter(|info| !info.settings.is_empty())?;
            let (id, url) = (member.id?, member.admin.as_ref().filter(|url| !connector.withholds_password(url))?);
            let info: MemberInfo = serde_json::from_value(connector.get_with_login(url, "info").await.ok()?).ok()?;
            Some((id, info.secrets))
        });
        let answers: Vec<_> = join_all(answers).await.into_iter().flatten().collect();
        let mut sentences = differences(answers.iter().map(|(id, secrets)| (*id, secrets)), false);
        let accepting: Vec<_> = answers.iter().filter(|(_, secrets)| !secrets.is_empty()).map(|(id, _)| *id).collect();
        if connector.login.is_some() && (1..answers.len()).contains(&accepting.len()) {
            let servers = server_names(&accepting);
            sentences.push(format!(
                "Your login has operator rights only on {servers}: the superuser's settings may differ."
            ));
        }
        sentences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_does_not_report_a_setting_does_not_differ() {
        let enforcing = |value: &str| Values::from([("enforce.auth.enabled".to_owned(), value.to_owned())]);
        let (on, off, older) = (enforcing("true"), enforcing("false"), Values::new());
        assert_eq!(differences([(1, &on), (2, &older)].into_iter(), true), [""; 0]);
        assert_eq!(
            differences([(1, &on), (2, &older), (3, &off)].into_iter(), true),
            ["The setting enforce.auth.enabled differs: true on server 1; false on server 3."]
        );
    }
}
