//! Checks what the compiler cannot: that the sans-I/O core keeps the order of its modules and does no I/O, that only
//! reports read the metrics, and that every file begins with a description.

use std::fs;
use std::path::PathBuf;

use crate::{complain, is_in_program, root};

/// The core's modules, and the folders of a running server, from the bottom up: one may import only from those before it. A module belongs to the longest path that
/// contains it. Between the crates, the compiler checks this.
const LAYERS: &[&str] = &[
    "core::time",
    "core::pulse",
    "core::backoff",
    "core::shell_word",
    "core::wire::ids",
    "core::wire::id_table",
    "core::wire::path",
    "core::wire::text",
    "core::wire::jute",
    "core::wire::proto",
    "core::wire::txn",
    "core::wire::kerberos",
    "core::events",
    "core::config",
    "core::metrics",
    "core::database::tree",
    "core::database::watch",
    "core::database::session",
    "core::database::auth",
    "core::database::storage",
    "core::database::pipeline",
    "core::replication::zab",
    "core::replication::peer",
    "core::files",
    "core::operations",
    "server::node::event_loop_handle",
    "server::node::config",
    "server::node::files",
    "server::node::integrity",
    "server::node::autopurge",
    "server::node::backup",
    "server::node::memory",
    "server::node::ports",
    "server::node::event_loop",
];

/// Words that are forbidden in the sans-I/O core, and what to use instead.
const FORBIDDEN_IN_CORE: [(&str, &str); 15] = [
    ("tokio", "a state machine with inputs and outputs"),
    ("std::fs", "storage::Disk"),
    ("std::thread", "an output that `node` carries out"),
    ("thread::", "an output that `node` carries out"),
    ("Instant::now", "time::Now as an argument"),
    (".elapsed()", "time::Now as an argument"),
    ("SystemTime", "time::Now as an argument"),
    ("TcpStream", "pipeline::ClientConnection"),
    ("TcpListener", "pipeline::ClientConnection"),
    ("UdpSocket", "pipeline::ClientConnection"),
    ("std::env", "config"),
    ("std::process", "an error with which `node` exits"),
    ("RandomState", "a seed as an argument"),
    ("fastrand::u", "a seeded fastrand::Rng"),
    ("Rng::new()", "a seeded fastrand::Rng"),
];

/// Parts of the names of calls that only Linux has. `scripts/check-macos` finds all of them, but takes minutes.
const ONLY_ON_LINUX: [&str; 10] = [
    "os::linux",
    "OFlags::DIRECT",
    "fallocate(",
    "fadvise(",
    "renameat_with",
    "pidfd",
    "rustix::rand",
    "rustix::thread",
    "tcp_user_timeout",
    "thread_priority::",
];

/// Calls that panic if the system refuses a thread, or that resolve a name past the cache, and what to use instead.
const BYPASSES: [(&str, &str); 5] = [
    ("spawn_blocking", "a `WorkerPool`"),
    ("tokio::fs", "a `WorkerPool`"),
    ("thread::spawn(", "`thread::Builder`"),
    ("lookup_host", "`sockets::resolve`"),
    ("to_socket_addrs", "`sockets::resolve`"),
];

/// The modules in which conditions and bindings have to be written out: see CONTRIBUTING.md.
const PLAIN_MODULES: [&str; 13] = [
    "core::config",
    "core::database::auth",
    "core::database::pipeline",
    "core::database::session",
    "core::database::storage",
    "core::files",
    "core::replication::peer",
    "core::replication::zab",
    "server::node",
    "tools::backup",
    "tools::common::offline",
    "tools::recover",
    "tools::restore",
];

/// The modules that may read `Metrics`, because they only show it, log it or derive other metrics from it. After a module
/// comes the only part that it may read, or nothing.
const REPORTS: [(&str, &str); 17] = [
    ("core::database::pipeline::statistics", "latency"),
    ("core::metrics", ""),
    ("core::replication::peer::state::repair", "is_outvoted.swap"),
    ("server::admin::actions::app_usage", ""),
    ("server::admin::history", ""),
    ("server::admin::measurements", ""),
    ("server::admin::member_info", ""),
    ("server::admin::members", "learners"),
    ("server::admin::monitor", ""),
    ("server::admin::prometheus", ""),
    ("server::admin::zkd_metrics", ""),
    ("server::node::event_loop::work_times", ""),
    ("server::node::memory::memory_watch", "short_of_numbers"),
    ("server::node::memory::quota_watch", "refusing_quotas"),
    ("tools::migrate::trial::report", ""),
    // In these, `metrics` is something else.
    ("server::node::ports::http_ports", ""),
    ("tools::migrate::check", "metrics.unwrap_or_default"),
];

/// The methods that record into `Metrics`. If one returns a `bool`, that only says whether to log.
const RECORDING_METHODS: &str = "add add_times began begin_period clone_from count count_quota_exceeded count_read count_write \
    drop_deleted fetch_add finished forget forget_comparisons insert note note_violation observe reach retain sample \
    set_scrub_finding set_tree_groups store";

struct Source {
    path: PathBuf,
    module: String,
    text: String,
}

impl Source {
    /// The source without its unit tests.
    fn code(&self) -> &str {
        let end = self.text.find("\n#[cfg(test)]\nmod tests").unwrap_or(self.text.len());
        &self.text[..end]
    }

    fn is_test(&self) -> bool {
        self.module.split("::").any(|name| name == "tests")
    }

    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let code = |(_, line): &(usize, &str)| !line.trim_start().starts_with("//");
        (1..).zip(self.code().lines()).filter(code)
    }
}

fn sources() -> Vec<Source> {
    let root = root().join("src");
    let mut sources = Vec::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let is_rust = path.extension().is_some_and(|extension| extension == "rs");
            if is_rust && is_in_program(path.strip_prefix(crate::root()).unwrap()) {
                let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
                let module = name.trim_end_matches(".rs").trim_end_matches("/mod").replace('/', "::");
                let text = fs::read_to_string(&path).unwrap();
                sources.push(Source { path, module, text });
            }
        }
    }
    assert!(sources.len() > 30, "only {} files were found", sources.len());
    sources
}

fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn layer(path: &str) -> Option<usize> {
    (0..LAYERS.len()).filter(|at| is_within(path, LAYERS[*at])).max_by_key(|at| LAYERS[*at].len())
}

/// The paths that a line of the core's `module` names with `crate::` or `super::`. A list in braces gives one for each
/// of its names.
fn named_paths(module: &str, line: &str) -> Vec<String> {
    let is_part = |c: char| c.is_alphanumeric() || "_:".contains(c);
    let listed = line.split_once("::{").map_or("", |(_, list)| list);
    let mut paths = Vec::new();
    for word in line.split(|c| !is_part(c)) {
        let rest = word.trim_start_matches("super::");
        let path = match (word.strip_prefix("crate::"), (word.len() - rest.len()) / "super::".len()) {
            (Some(path), _) => format!("{}::{path}", module.split("::").next().unwrap()),
            (None, 0) => continue,
            (None, ups) => {
                let ancestors = module.split("::").take(module.split("::").count().saturating_sub(ups));
                ancestors.chain([rest]).collect::<Vec<_>>().join("::")
            }
        };
        if word.ends_with("::") {
            paths.extend(listed.split(|c| !is_part(c)).filter(|name| !name.is_empty()).map(|name| path.clone() + name));
        } else {
            paths.push(path);
        }
    }
    paths
}

#[test]
fn every_module_of_the_core_is_in_the_list_of_layers() {
    let has_layers = |module: &str| module == "core::lib" || LAYERS.iter().any(|path| is_within(path, module));
    let homeless = |source: &&Source| {
        is_within(&source.module, "core") && layer(&source.module).is_none() && !has_layers(&source.module)
    };
    let complaints: Vec<_> =
        sources().iter().filter(homeless).map(|source| source.path.display().to_string()).collect();
    complain("modules that LAYERS does not name", &complaints);
}

#[test]
fn every_listed_module_exists() {
    let sources = sources();
    let listed = LAYERS.iter().copied().chain(PLAIN_MODULES).chain(REPORTS.map(|(module, _)| module));
    let is_missing = |module: &&str| !sources.iter().any(|source| is_within(&source.module, module));
    complain("entries that match no file", &listed.filter(is_missing).map(str::to_owned).collect::<Vec<_>>());
}

#[test]
fn modules_import_only_from_lower_layers() {
    let mut complaints = Vec::new();
    for source in sources() {
        let Some(here) = layer(&source.module) else { continue };
        for (number, line) in source.lines() {
            for imported in named_paths(&source.module, line).iter().filter(|path| layer(path) > Some(here)) {
                complaints.push(format!("{}:{number}: {imported}", source.path.display()));
            }
        }
    }
    complain("imports that point up", &complaints);
}

#[test]
fn imports_are_found_in_each_spelling() {
    let paths = |line| named_paths("core::database::tree::read", line);
    assert_eq!(paths("use crate::wire::{ids, path};"), ["core::wire::ids", "core::wire::path"]);
    assert_eq!(
        paths("super::super::auth::check(crate::time::Now)"),
        ["core::database::auth::check", "core::time::Now"]
    );
    assert!(layer("core::database::auth::check") > layer("core::database::tree::read"));
}

#[test]
fn only_reports_read_the_metrics() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        let report = REPORTS.iter().find(|(module, _)| is_within(&source.module, module));
        let code: Vec<_> = source.lines().map(|(_, line)| line.trim()).collect();
        for read in reads_of_metrics(&code.join(" ").replace(" .", ".")) {
            if !report.is_some_and(|(_, part)| read.contains(part)) {
                complaints.push(format!("{}: {read}", source.path.display()));
            }
        }
    }
    complain("reads of the metrics outside of reports; give the value an owner", &complaints);
}

/// The uses of the metrics that neither record into them nor pass them on under the name `metrics`. So a new kind of read
/// is found without an entry anywhere.
fn reads_of_metrics(code: &str) -> Vec<String> {
    let regex = |pattern: &str| regex_lite::Regex::new(pattern).unwrap();
    let uses = regex(concat!(
        r"(?<alias>let \w+ = (Arc::clone\()?&?[\w.]*)?\b(metrics|overload\(\)|namespaces\(\))",
        r"(?<parts>(\.(basic|advanced|namespaces|of|lock)\([^()]*\)|\.[a-z_0-9]+)*)(?<next>\(\)|\(|::| = |)",
    ));
    let mut reads = Vec::new();
    for found in uses.captures_iter(code) {
        let last = found["parts"].rsplit('.').next().unwrap();
        let is_read = match &found["next"] {
            "::" | " = " => false,
            "(" | "()" if last.is_empty() => false,
            "()" if last == "count" => true,
            "(" | "()" => !RECORDING_METHODS.split(' ').any(|method| method == last),
            _ if last == "lock()" => true,
            _ if found["parts"].matches('.').count() > 1 && !last.starts_with("of(") => true,
            _ => found.name("alias").is_some_and(|alias| !alias.as_str().starts_with("let metrics ")),
        };
        if is_read {
            reads.push(found[0].to_owned());
        }
    }
    let declarations = regex(r"(\w+): &?('\w+ )?(Arc<)?(Overload|DiskSpace|Repair|File)?Metrics\b");
    reads.extend(
        declarations.captures_iter(code).filter(|found| &found[1] != "metrics").map(|found| found[0].to_owned()),
    );
    reads
}

#[test]
fn reads_of_the_metrics_are_found_in_each_spelling() {
    let reads =
        "metrics.a.b.load(x); metrics.basic(x).count(); *metrics.a.lock(); let a = &self.metrics.b; f(a: &Metrics)";
    assert_eq!(reads_of_metrics(reads).len(), 5);
    let writes = "metrics.count(x, 1); metrics.basic(x).add(1); *metrics.a.lock() = b; let metrics = &self.metrics.b;";
    assert!(reads_of_metrics(writes).is_empty());
}

#[test]
fn the_core_uses_no_io_clock_or_randomness() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test() && is_within(&source.module, "core")) {
        for (number, line) in source.lines() {
            for (word, instead) in FORBIDDEN_IN_CORE.iter().filter(|(word, _)| line.contains(word)) {
                complaints.push(format!("{}:{number}: {word}; say {instead}", source.path.display()));
            }
        }
    }
    complain("I/O in the core", &complaints);
}

#[test]
fn only_the_platform_module_uses_calls_of_linux() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !is_within(&source.module, "io::platform")) {
        for (number, line) in source.lines() {
            // Every system has this flag.
            let line = line.replace("OFlags::DIRECTORY", "");
            for word in ONLY_ON_LINUX.iter().filter(|word| line.contains(**word)) {
                complaints.push(format!("{}:{number}: {word}", source.path.display()));
            }
        }
    }
    complain("calls that belong into src/io/platform, with a fallback", &complaints);
}

#[test]
fn threads_and_lookups_go_through_their_modules() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test() && source.module != "io::sockets::resolve") {
        for (number, line) in source.lines() {
            for (word, instead) in BYPASSES.iter().filter(|(word, _)| line.contains(word)) {
                complaints.push(format!("{}:{number}: {word}; use {instead}", source.path.display()));
            }
        }
    }
    complain("calls that can end the server, or wait for DNS", &complaints);
}

#[test]
fn every_file_begins_with_a_description() {
    let silent = |source: &&Source| !source.is_test() && !source.text.starts_with("//! ");
    let complaints: Vec<_> = sources().iter().filter(silent).map(|source| source.path.display().to_string()).collect();
    complain("files that do not begin with //!", &complaints);
}

#[test]
fn conditions_and_bindings_are_written_out() {
    let mut complaints = Vec::new();
    for source in sources() {
        if !PLAIN_MODULES.iter().any(|module| is_within(&source.module, module)) {
            continue;
        }
        for number in dense_lines(&source.text) {
            complaints.push(format!("{}:{number}", source.path.display()));
        }
    }
    complain("write `if` instead of `.filter(|_|` or `.take_if(|_|`, and one `let` for each value", &complaints);
}

/// The numbers of the lines that hide a condition in a closure, or that build a tuple only to take it apart.
fn dense_lines(text: &str) -> Vec<usize> {
    let pattern = r"\.(filter|take_if)\(\|_\||\blet \([^=;]*\) =\s+\([^;]*,[^;]*\);";
    let dense = regex_lite::Regex::new(pattern).unwrap();
    dense.find_iter(text).map(|found| text[..found.start()].matches('\n').count() + 1).collect()
}

#[test]
fn dense_lines_are_found_in_each_spelling() {
    assert_eq!(dense_lines("a.filter(|_| b);\na.take_if(|_| b);\nlet (a, mut b) =\n    (x, y);"), [1, 2, 3]);
    assert!(dense_lines("a.filter(|_name| b);\nlet (a, b) = split(x, y);\nlet (a, b) = (x + y).split();").is_empty());
}

#[test]
fn only_tests_call_unwrap() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        for (number, line) in source.lines().filter(|(_, line)| line.contains(".unwrap()")) {
            complaints.push(format!("{}:{number}: {}", source.path.display(), line.trim()));
        }
    }
    complain("unwraps outside of tests", &complaints);
}

#[test]
fn the_edits_of_planted_bugs_apply_to_the_source() {
    let root = root();
    let text = fs::read_to_string(root.join("src/core/tests/simulation/planted_bugs.toml")).unwrap();
    let bugs: toml::Table = text.parse().unwrap();
    let mut complaints = Vec::new();
    for bug in bugs["bug"].as_array().unwrap() {
        for edit in bug["edit"].as_array().unwrap() {
            let file = edit["file"].as_str().unwrap();
            let count = fs::read_to_string(root.join(file)).unwrap().matches(edit["old"].as_str().unwrap()).count();
            if count != 1 {
                complaints.push(format!("{}: {count} places in {file}", bug["name"]));
            }
        }
    }
    complain("planted bugs whose edits do not apply", &complaints);
}

/// The Rust files that their test binary does not declare as a module, and those directly in a folder `tests`.
fn undeclared_rust_tests() -> Vec<String> {
    let mut undeclared = Vec::new();
    for (folder, main) in [
        ("tests", ""),
        ("tests/repo", "repo.rs"),
        ("tests/process", "main.rs"),
        ("src/core/tests", ""),
        ("src/core/tests/core", "main.rs"),
    ] {
        let folder = root().join(folder);
        let declarations = fs::read_to_string(folder.join(main)).unwrap_or_default();
        for entry in fs::read_dir(&folder).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let Some(module) = name.strip_suffix(".rs") else { continue };
            if name != main && !declarations.contains(&format!("mod {module};")) {
                undeclared.push(folder.join(&name).display().to_string());
            }
        }
    }
    undeclared
}

#[test]
fn a_workflow_runs_every_test_program() {
    let root = root();
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let list = |folder: &str| -> Vec<String> {
        let entries = fs::read_dir(root.join(folder)).into_iter().flatten();
        entries.map(|entry| format!("{folder}/{}", entry.unwrap().file_name().to_string_lossy())).collect()
    };
    let runners = [".ci/run", "scripts/lib/release_jobs.py", "scripts/test-peers", "scripts/test-upgrades"].map(read);
    let commands: String =
        runners.iter().flat_map(|text| text.lines()).filter(|line| !line.trim_start().starts_with('#')).collect();
    // Each of the last two is one program, which a script `test-*` starts.
    let has_programs =
        |folder: &String| !["/support", "/applications", "/old_age"].iter().any(|end| folder.ends_with(end));
    let folders = list("tests/system").into_iter().filter(has_programs);
    let mut programs: Vec<_> =
        folders.flat_map(|folder| list(&folder)).filter(|file| read(file).contains("__main__")).collect();
    assert!(programs.len() > 50, "{programs:?}");
    programs.extend(list("scripts").into_iter().filter(|script| script.starts_with("scripts/test-")));
    let other_scripts = ["instructions", "simulate", "planted-bugs", "check-models", "fuzz"];
    programs.extend(other_scripts.map(|name| format!("scripts/{name}")));
    programs.retain(|program| !commands.contains(program.trim_start_matches("tests/system/")));
    programs.extend(undeclared_rust_tests());
    complain("tests that nothing runs, or that are in the wrong place: see tests/README.md", &programs);
}
