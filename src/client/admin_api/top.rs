//! Makes one list of the members' responses to `top`, for `zkd top` and the console.

use std::cmp::Reverse;

use serde_json::{Map, Value};

/// A row of a list, as the admin server sends it.
pub type TopRow = Map<String, Value>;

/// The list `name` of these members, each given by its id and its response. A row about a client gets the field `member`.
pub fn merge<'a>(name: &str, responses: impl Iterator<Item = (Option<i64>, &'a Value)>) -> Vec<TopRow> {
    // The field that sorts the rows, the one that identifies a row across members, and those that add up.
    let (rank, key, summed): (_, _, &[&str]) = match name {
        "clients" => ("requests", None, &[]),
        "paths" | "prefixes" => ("requests", Some("path"), &["requests", "bytes"]),
        "slow" => ("time_ms", None, &[]),
        "largest" => ("bytes", Some("path"), &[]),
        "children" => ("children", Some("path"), &[]),
        "ephemerals" => ("count", Some("session"), &[]),
        _ => ("count", None, &[]),
    };
    let mut merged: Vec<TopRow> = Vec::new();
    for (member, response) in responses {
        for mut row in response[name].as_array().into_iter().flatten().filter_map(Value::as_object).cloned() {
            if row.contains_key("address") {
                row.insert("member".to_owned(), member.into());
            }
            let Some(known) = merged.iter_mut().find(|known| key.is_some_and(|key| known.get(key) == row.get(key)))
            else {
                merged.push(row);
                continue;
            };
            for field in summed {
                known.insert((*field).to_owned(), number(known, field).saturating_add(number(&row, field)).into());
            }
            // Only the member that a client is connected to knows its address.
            for (field, value) in row {
                known.entry(field).or_insert(value);
            }
        }
    }
    merged.sort_by_key(|row| Reverse(number(row, rank)));
    merged
}

fn number(row: &TopRow, field: &str) -> u64 {
    row.get(field).and_then(Value::as_u64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn requests_add_up_and_replicated_data_do_not() {
        let first = json!({
            "clients": [{ "address": "a:1", "requests": 5 }],
            "paths": [{ "path": "/a", "requests": 4, "bytes": 1 }, { "path": "/b", "requests": 3, "bytes": 1 }],
            "ephemerals": [{ "session": "0x2", "count": 7 }],
        });
        let second = json!({
            "clients": [{ "address": "b:1", "requests": 9 }],
            "paths": [{ "path": "/b", "requests": 2, "bytes": 5 }],
            "ephemerals": [{ "session": "0x2", "count": 7, "address": "b:1" }],
        });
        let merged = |name| json!(merge(name, [(Some(1), &first), (Some(2), &second)].into_iter()));
        assert_eq!(
            merged("clients"),
            json!([{ "address": "b:1", "requests": 9, "member": 2 }, { "address": "a:1", "requests": 5, "member": 1 }])
        );
        assert_eq!(
            merged("paths"),
            json!([{ "path": "/b", "requests": 5, "bytes": 6 }, { "path": "/a", "requests": 4, "bytes": 1 }])
        );
        assert_eq!(merged("ephemerals"), json!([{ "session": "0x2", "count": 7, "address": "b:1", "member": 2 }]));
    }
}
