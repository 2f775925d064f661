//! The steps of an operator, and what servers report to one.

use zkd_core::replication::peer::{Input, RoleStatus};
use zkd_core::replication::zab::MemberCard;
use zkd_core::wire::ids::Sid;

use super::steps::node;
use super::support::environment::Environment;
use super::warnings::named;
use super::world::{Node, World};

impl World {
    /// Executes the words after `at N`.
    pub(crate) fn operator_step(&mut self, at: Node, words: &[&str]) -> Result<(), String> {
        let input = match *words {
            ["move", "leader"] => Input::MoveLeader(None),
            ["move", "leader", "to", id] => Input::MoveLeader(Some(Sid(node(id)?))),
            ["check", "move", "to", id] => Input::CheckLeaderMove(Some(Sid(node(id)?))),
            ["close", name] => {
                let client = name.parse::<char>().ok().and_then(|name| self.clients.get(&name));
                Input::CloseSession(client.ok_or("there is no such client")?.session)
            }
            ["priority", priority, ref rest @ ..] => Input::Announce(Box::new(MemberCard {
                leader_priority: priority.parse().map_err(|_| "a priority is a number")?,
                draining: rest == ["draining"],
                ..MemberCard::default()
            })),
            ["status"] => {
                let line = describe(&self.process(at).status);
                self.print(format!("{at}: {}", named(&line)));
                return Ok(());
            }
            _ => return Err("an operator has no such step".to_owned()),
        };
        self.give(at, input);
        Ok(())
    }

    /// Prints the verdict on a move of the leader, if it is new.
    pub(crate) fn print_verdict(&mut self, node: Node, before: &RoleStatus, now: &RoleStatus) {
        match now.move_verdict.as_ref().filter(|_| now.move_verdict != before.move_verdict).map(|new| &new.successor) {
            Some(Ok(successor)) => self.print(format!("{node} reports: the successor is {}", successor.0)),
            Some(Err(reason)) => self.print(format!("{node} reports: {}", named(reason))),
            None => {}
        }
    }
}

fn describe(status: &RoleStatus) -> String {
    if status.is_cut_off {
        return "cut off".to_owned();
    }
    let card = |(sid, card): (&Sid, &MemberCard)| {
        format!("; {} has priority {}{}", sid.0, card.leader_priority, if card.draining { ", draining" } else { "" })
    };
    let cards: String = status.cards.iter().map(card).collect();
    format!("{}{cards}", status.no_service.as_deref().unwrap_or_else(|| status.mode.name()))
}
