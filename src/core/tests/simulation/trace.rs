//! Prints the inputs and outputs of all servers, for `--trace`.

use zkd_core::replication::peer::{Input, Output};
use zkd_core::replication::zab::{Ensemble, EnsembleRecord, EpochStart, Packet, Recipient};

use super::world::World;

/// The maximum length of a line, characters.
const LINE_MAX: usize = 300;

impl World {
    pub(crate) fn trace_input(&self, node: usize, input: &Input) {
        self.trace(|world| input_line(&world.name(node), input));
    }

    pub(crate) fn trace_output(&self, node: usize, output: &Output) {
        self.trace(|world| output_line(&world.name(node), output));
    }
}

pub(crate) fn input_line(server: &str, input: &Input) -> String {
    let text = match input {
        Input::FromLearner(link, packets) => format!("from learner {}: {packets:?}", link.0),
        Input::Writes(writes) => {
            let writes: Vec<_> = writes.iter().map(|write| (write.session, write.xid, write.op)).collect();
            format!("writes {writes:?}")
        }
        Input::Connect(client, request) => format!("connect {} {request:?}", client.id.0),
        Input::NewSettings(new) => format!("new settings: {:?} {:?}", new.settings.memory, new.limits),
        Input::Truncated(restored) => format!("truncated: {}", restored.is_some()),
        Input::FromLeader(link, arrivals) => format!("from the leader {}: {}", link.0, arrivals.len()),
        other => format!("{other:?}"),
    };
    cut(format!("{server} <- {text}"))
}

pub(crate) fn output_line(server: &str, output: &Output) -> String {
    let text = match output {
        Output::Append(txns) => format!("append {:?}", txns.iter().map(|(zxid, _)| *zxid).collect::<Vec<_>>()),
        Output::ToLearner(link, bytes) => format!("to learner {}: {}", link.0, packets(bytes, Recipient::Learner)),
        Output::UrgentToLearner(link, bytes) => {
            format!("urgently to learner {}: {}", link.0, packets(bytes, Recipient::Learner))
        }
        Output::ToLeader(_, bytes) => format!("to the leader: {}", packets(bytes, Recipient::Leader)),
        Output::WriteSnapshot(start) => format!("snapshot {} walk {}", start.zxid, start.snapshot.0),
        Output::SnapshotToLearner(link, start) => format!("database {} to learner {}", start.zxid, link.0),
        Output::Notify(to, notification) => {
            format!("notify {}: {:?} {:?}", to.0, notification.state, notification.vote)
        }
        Output::WriteEnsembleRecord(record) => format!("record {}", record_text(record)),
        Output::MembershipChanged(members) => format!("members {}", configurations(members.configurations())),
        other => format!("{other:?}"),
    };
    cut(format!("{server} -> {text}"))
}

fn record_text(record: &EnsembleRecord) -> String {
    let describe = |start: &EpochStart| format!("{}>{}:{:x}", start.epoch, start.after, start.mark >> 48);
    let epochs: Vec<_> = record.epochs.starts().iter().rev().take(4).map(describe).collect();
    format!("{}, {}", epochs.join(" "), configurations(record.configurations.iter()))
}

fn configurations<'a>(all: impl Iterator<Item = &'a Ensemble>) -> String {
    let short = |members: &Ensemble| {
        let text = members.text().replace("server.", "").replace(":2888:3888", "").replace(":participant", "");
        text.replace('\n', " ")
    };
    all.map(short).collect::<Vec<_>>().join(" & ")
}

fn packets(bytes: &[u8], reader: Recipient) -> String {
    let mut rest = bytes::Bytes::copy_from_slice(bytes);
    let mut said = Vec::new();
    while let Ok(Some((length, packet))) = Packet::decode(&rest, reader, 2 << 20) {
        rest = rest.slice(length..);
        said.push(match packet {
            Packet::Proposal { zxid, .. } => format!("PROPOSAL {zxid}"),
            Packet::Inform { zxid, .. } => format!("INFORM {zxid}"),
            Packet::NewLeader { zxid, .. } => format!("NEWLEADER {zxid}"),
            Packet::Request(request) => format!("REQUEST {} {} {:?}", request.session, request.cxid, request.op),
            other => format!("{other:?}"),
        });
    }
    said.join(", ")
}

fn cut(mut line: String) -> String {
    if let Some((at, _)) = line.char_indices().nth(LINE_MAX) {
        line.truncate(at);
        line.push('…');
    }
    line
}
