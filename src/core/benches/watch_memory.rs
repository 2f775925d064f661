//! Prints what a watch costs: resident bytes per registration, for several shapes of ten million of them.
//!
//! `cargo bench --bench watch_memory`

use zkd_core::database::watch::{WatchKind, WatchModes, WatchTable, WatcherId};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const REGISTRATIONS: u32 = 10_000_000;

fn resident_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = statm.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0) * 4096
}

#[expect(clippy::print_stdout, reason = "it is there to print")]
fn measure(shape: &str, paths: u32, connections: u32) {
    let before = resident_bytes();
    let mut watches = WatchTable::new(1);
    let watchers = REGISTRATIONS / paths;
    let groups = connections / watchers;
    for number in 0..paths {
        let path = format!("/service/registry/instance-{number:010}");
        for watcher in 0..watchers {
            // With many groups, neither the watchers of a path nor the paths of a watcher have neighbouring numbers.
            watches.add(WatchKind::Data, &path, WatcherId(watcher * groups + number % groups), WatchModes::ONE_SHOT);
        }
    }
    let bytes = resident_bytes() - before;
    assert_eq!(watches.len(), REGISTRATIONS as usize);
    println!("{shape}: {} bytes per registration", bytes / u64::from(REGISTRATIONS));
}

fn main() {
    let shapes = [
        ("1 path with 10,000,000 watchers", 1, 10_000_000),
        ("1,000 paths with 10,000 watchers", 1000, 10_000),
        ("100,000 paths with 100 watchers", 100_000, 100),
        ("1,000,000 paths with 10 watchers", 1_000_000, 10),
        ("1,000,000 paths with 10 of 1,000 watchers", 1_000_000, 1000),
    ];
    match std::env::args().nth(1).and_then(|shape| shape.parse::<usize>().ok()) {
        Some(shape) => {
            if let Some((name, paths, connections)) = shapes.get(shape) {
                measure(name, *paths, *connections);
            }
        }
        // Each shape in a process of its own: an allocator does not give back all that it had.
        None => {
            for shape in 0..shapes.len() {
                let this = std::env::current_exe();
                let done = this.and_then(|this| std::process::Command::new(this).arg(shape.to_string()).status());
                assert!(done.is_ok_and(|status| status.success()), "shape {shape} failed");
            }
        }
    }
}
