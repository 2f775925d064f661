//! The report of `zkd bench`.

use std::process::Command;

use zkd_core::wire::proto::ErrorCode;

use crate::support::{Server, binary, zkd};

#[test]
fn the_histogram_has_the_operations_of_all_kinds() {
    let server = Server::standalone("");
    let output = Command::new(binary())
        .args("bench load --ops get=1,set=1 --connections 2 --count 50 --znodes 5 --json --histogram".split(' '))
        .args(["--server", &server.client_address().to_string()])
        .output()
        .expect("zkd runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let numbers = |key: &str| -> Vec<f64> { serde_json::from_value(report[key].clone()).expect("numbers") };
    let (latencies, counts) = (numbers("histogram_us"), numbers("histogram_ops"));
    assert!(!latencies.is_empty() && latencies.is_sorted() && latencies.len() == counts.len(), "{report}");
    assert_eq!(Some(counts.iter().sum()), report["ops"].as_f64());
}

#[test]
fn a_refused_connection_names_the_limit_of_the_server() {
    let server = Server::standalone("maxClientCnxns=3\n");
    let output = zkd(&["bench", "idle", "--seconds", "0", "--server", &server.client_address().to_string()]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("maxClientCnxns") && said.contains("--connections"), "{said}");
}

#[test]
fn the_recipes_run_and_leave_nothing_behind() {
    let server = Server::standalone("");
    for mode in ["lock", "registry"] {
        let line = format!("bench {mode} --connections 5 --count 12 --json --server {}", server.client_address());
        let output = zkd(&line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{mode}: {}", String::from_utf8_lossy(&output.stderr));
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(report["ops"], 12, "{report}");
        assert_eq!(server.connect().get("/bench"), Err(ErrorCode::NO_NODE));
    }
}
