//! Users and groups, as /etc/passwd and /etc/group list them. Accounts from LDAP are known only by their numbers.

use std::fs;

/// A user with its groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Account {
    pub(super) user: u32,
    /// The primary group.
    pub(super) group: u32,
    /// The supplementary groups.
    pub(super) groups: Vec<u32>,
}

impl Account {
    pub(super) const ROOT: Self = Self { user: 0, group: 0, groups: Vec::new() };

    /// By its name or number.
    pub(super) fn find(user: &str) -> Option<Self> {
        let Some(entry) = users().into_iter().find(|entry| entry.name == user || entry.id.to_string() == user) else {
            let number = user.parse().ok()?;
            return Some(Self { user: number, group: number, groups: Vec::new() });
        };
        let memberships = groups().into_iter().filter(|group| group.members.contains(&entry.name));
        Some(Self { user: entry.id, group: entry.group, groups: memberships.map(|group| group.id).collect() })
    }

    pub(super) const fn is_root(&self) -> bool {
        self.user == 0
    }

    pub(super) fn is_in(&self, group: u32) -> bool {
        self.group == group || self.groups.contains(&group)
    }
}

/// The name of a user, or else its number.
pub(super) fn user_name(id: u32) -> String {
    users().into_iter().find(|user| user.id == id).map_or_else(|| id.to_string(), |user| user.name)
}

/// The name of a group, or else its number.
pub(super) fn group_name(id: u32) -> String {
    groups().into_iter().find(|group| group.id == id).map_or_else(|| id.to_string(), |group| group.name)
}

/// By its name or number.
pub(super) fn group_id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| Some(groups().into_iter().find(|group| group.name == name)?.id))
}

/// The users in a group; `None` if it is not a local group, so that its members are unknown.
pub(super) fn members(id: u32) -> Option<Vec<u32>> {
    let group = groups().into_iter().find(|group| group.id == id)?;
    let users = users();
    let mut members: Vec<_> = users.iter().filter(|user| user.group == id).map(|user| user.id).collect();
    for name in &group.members {
        members.push(users.iter().find(|user| user.name == *name)?.id);
    }
    Some(members)
}

struct User {
    name: String,
    id: u32,
    group: u32,
}

struct Group {
    name: String,
    id: u32,
    members: Vec<String>,
}

fn users() -> Vec<User> {
    entries("/etc/passwd", |fields| match fields {
        [name, _, id, group, ..] => {
            Some(User { name: (*name).to_owned(), id: id.parse().ok()?, group: group.parse().ok()? })
        }
        _ => None,
    })
}

fn groups() -> Vec<Group> {
    entries("/etc/group", |fields| match fields {
        [name, _, id, members, ..] => {
            let members = members.split(',').filter(|member| !member.is_empty()).map(str::to_owned).collect();
            Some(Group { name: (*name).to_owned(), id: id.parse().ok()?, members })
        }
        _ => None,
    })
}

fn entries<T>(file: &str, parse: impl Fn(&[&str]) -> Option<T>) -> Vec<T> {
    let bytes = fs::read(file).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(|line| parse(&line.split(':').collect::<Vec<_>>())).collect()
}
