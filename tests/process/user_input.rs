//! What people type and save: times, zxids, login files and exports are read as they are meant, or refused with the cause.

use std::fs;
use std::io::Write;
use std::process::{Output, Stdio};

use flate2::write::GzEncoder;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use zkd_client::Watch;
use zkd_tools::transfer::check_export;

use crate::backup::with_admin;
use crate::export::{ImportFile, address, client};
use crate::support::{Server, command, succeed, zkd};

const EXPORT: &str = r#"{"zkd_export_format":2,"source":"zk1:2181","path":"/app","time":"2026-12-20T10:15:00Z"}
{"path":"/","data":"top"}
{"path":"/mode","data":"é😀 \"}{[\\","acl":["world:anyone:cdrwa"]}
{"end_of_export":true,"znodes":2}
"#;

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
fn assert_refused(output: &Output, cause: &str) {
    assert!(matches!(output.status.code(), Some(1 | 2)) && said(output).contains(cause), "{cause}: {output:?}");
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).expect("memory");
    encoder.finish().expect("memory")
}

/// As PowerShell saves text.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The export as other programs leave it.
fn forms() -> Vec<Vec<u8>> {
    let objects: Vec<Value> = EXPORT.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let mut sorted = objects.clone();
    sorted.sort_by_key(|object| object["path"].as_str().map(str::to_owned));
    let texts = [
        format!("\u{feff}{EXPORT}"),
        objects.iter().map(|object| format!("{object:#}\n")).collect(),
        Value::from(objects.clone()).to_string(),
        format!("{:#}", Value::from(sorted)),
        EXPORT.replace("\"znodes\"", "\"acl\":[],\"znodes\""),
    ];
    let big_endian = format!("\u{feff}{EXPORT}").encode_utf16().flat_map(u16::to_be_bytes).collect();
    let binary = [utf16(EXPORT), big_endian, gzip(EXPORT.as_bytes()), gzip(&utf16(EXPORT))];
    texts.into_iter().map(String::into_bytes).chain(binary).collect()
}

#[test]
fn an_export_imports_after_windows_jq_or_gzip_from_a_file_and_from_a_pipe() {
    let server = Server::standalone("");
    let (to, client) = (address(&server), client(&server));
    for (number, form) in forms().iter().enumerate() {
        let paths = [format!("/file{number}"), format!("/pipe{number}")];
        succeed(&["import", &ImportFile::new(form).name(), "--server", &to, "--to", &paths[0]]);
        let mut import = command(&["import", "--server", &to, "--to", &paths[1]]);
        let mut import = import.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        import.stdin.take().expect("a pipe").write_all(form).expect("written");
        let output = import.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{number}: {output:?}");
        for path in paths {
            let (data, _) = client.get_data(&format!("{path}/mode"), Watch::No).wait().expect("imported");
            assert_eq!(data.as_deref(), Some("é😀 \"}{[\\".as_bytes()), "{path}");
        }
    }
}

#[test]
fn a_damaged_export_is_explained() {
    let lines: Vec<_> = EXPORT.lines().collect();
    let packed = gzip(EXPORT.as_bytes());
    let texts = [
        (EXPORT.replace(":2,", ":\"2\","), "line 1: invalid type: string \"2\""),
        (EXPORT.replace(":2,", ":2,,"), "line 1: key must be a string"),
        (EXPORT.replace(":true,", ":yes,"), "line 4: expected value"),
        (EXPORT.replace("\"top\"}", "\"top\""), "line 2: EOF while parsing an object"),
        (EXPORT.replace("\"top\"}", "\"top}"), "line 2: EOF while parsing a string"),
        (format!("{EXPORT}zkd: exported 2 znodes\n"), "line 5: expected a JSON object"),
        (format!("[{},{{\"path\":5}}]", lines[0]), "line 1, object 2: invalid type"),
        (format!("[{}", lines.join(",")), "its JSON array has no end"),
        ([lines[3], lines[1], lines[0]].join("\n"), "may not be complete"),
        (format!("{{\"path\":\"/\",\"acl\":[{}", "0,".repeat(200_000)), "more than 100000 values"),
        (r#"{"path":"/\u001b[2J\nzkd: done"}"#.to_owned(), "/\\u{1b}[2J\\nzkd: done"),
    ];
    let binary = [
        (packed[..packed.len() - 1].to_vec(), "gzip data is damaged or incomplete"),
        (b"{\"path\":\"/\xe9\"}".to_vec(), "not valid UTF-8"),
        ([&utf16(EXPORT)[..], b"x"].concat(), "continues in another encoding"),
        (utf16(EXPORT)[2..].to_vec(), "save it as UTF-8"),
        (b"ZKSN\0\0\0\x02".to_vec(), "a single snapshot or log file"),
    ];
    for (content, cause) in texts.map(|(text, cause)| (text.into_bytes(), cause)).into_iter().chain(binary) {
        let refusal = format!("{:#}", check_export(&content).expect_err(cause));
        assert!(refusal.contains(cause), "{cause}: {refusal}");
    }
}

#[test]
fn a_character_may_span_two_pieces_of_utf_16() {
    for shift in ["", "x"] {
        let text = format!("{{\"path\":\"/\",\"data\":\"{shift}{}\"}}", "😀".repeat(70_000));
        assert_eq!(check_export(&utf16(&text)).expect("valid"), 1);
    }
}

#[test]
fn a_cut_export_never_lacks_a_znode_and_a_changed_one_never_panics() {
    let mut random = fastrand::Rng::with_seed(1);
    for form in forms() {
        for _ in 0..60 {
            let at = random.usize(..form.len());
            assert!(matches!(check_export(&form[..at]), Err(_) | Ok(2)), "{at} bytes of {form:?}");
            let mut changed = form.clone();
            changed[at] = random.choice(*b"{}[]\",\\\n\0\xd8").expect("some");
            let _ = check_export(&changed);
        }
    }
}

#[test]
fn an_import_checks_sizes_and_the_chroot_before_it_writes() {
    let server = Server::standalone("jute.maxbuffer=20000\n");
    let to = format!("{}/a/chroot", address(&server));
    let import = |large: usize, more: &[&str]| {
        let znode = |name: usize, bytes| format!("{{\"path\":\"/{name}\",\"data\":\"{}\"}}\n", "x".repeat(bytes));
        let small: String = (1..50).map(|name| znode(name, 1000)).collect();
        let file = ImportFile::new(format!("{{\"path\":\"/\"}}\n{small}{}", znode(0, large)));
        zkd(&[&["import", &file.name(), "--server", &to, "--to", "/app"], more].concat())
    };
    assert_refused(&import(1, &[]), "/a/chroot does not exist");
    // The request needs 80 bytes besides the data.
    assert_refused(&import(19_921, &["--parents"]), "line 51: /app/0 needs a request of 20001 bytes");
    assert_eq!(server.connect().children("/").expect("a list"), ["zookeeper"]);
    let fitting = import(19_920, &["--parents"]);
    assert!(fitting.status.success(), "{fitting:?}");
    assert_eq!(server.connect().children("/a/chroot/app").expect("a list").len(), 50);
}

#[test]
fn a_time_is_not_taken_for_a_zxid_and_an_ambiguous_zxid_is_refused() {
    let server = Server::standalone("");
    let mut client = server.connect();
    (0..40).for_each(|number| drop(client.create(&format!("/n{number}"), "").expect("created")));
    let data = server.data_dir().display().to_string();
    let creates = |option: &str, limit: &str| {
        let output = zkd(&["log", &data, "--json", option, limit]);
        assert!(output.status.success(), "{output:?}");
        (String::from_utf8_lossy(&output.stdout).matches("\"create\"").count(), said(&output))
    };
    let earlier = Timestamp::now() - SignedDuration::from_hours(1);
    for limit in ["1d".to_owned(), earlier.as_second().to_string(), earlier.as_millisecond().to_string()] {
        let (count, warning) = creates("--since", &limit);
        assert!(count == 40 && warning.contains(&format!("write 0x{limit}")), "{limit}: {count}, {warning}");
    }
    assert_eq!([creates("--since", "2h ago"), creates("--until", "2h ago")], [40, 0].map(|it| (it, String::new())));
    assert_eq!(creates("--until", "0x1d"), (0x1b, String::new()));

    assert_refused(&zkd(&["export", &data, "--zxid", "16"]), "0x16 if it is hexadecimal, or 0x10 if it is decimal");
    for tool in ["export", "snapshot"] {
        assert_refused(&zkd(&[tool, &data, "--zxid", "0x4294967299"]), "the source ends with");
    }
}

#[test]
fn a_login_file_may_come_from_windows() {
    let server = Server::standalone("");
    let to = address(&server);
    let file = ImportFile::new("{\"path\":\"/\",\"acl\":[\"auth::cdrwa\"]}");
    succeed(&["import", &file.name(), "--server", &to, "--to", "/app", "--auth", "digest:bob:secret"]);
    let export = |login: &[u8]| zkd(&["export", &to, "/app", "--auth-file", &ImportFile::new(login).name()]);
    assert!(export(&utf16("\"digest:bob:secret\" \n")).status.success());
    assert_refused(&export(b"digest:bob:\"secret\""), "line 1: the quotes are read as part of the login");
}

#[test]
fn a_snapshot_may_not_expand_beyond_its_manifest() {
    let (server, admin) = with_admin();
    server.connect().create("/large", &"x".repeat(1_000_000)).expect("created");
    let directory = tempfile::tempdir().expect("a directory");
    let location = directory.path().display().to_string();
    succeed(&["backup", &location, "--server", &admin]);
    succeed(&["snapshot", &location]);
    let mut files = fs::read_dir(&location).expect("a list").map(|it| it.expect("listed").path().join("manifest.json"));
    let file = files.find(|file| file.is_file()).expect("a backup");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&file).expect("read")).expect("JSON");
    manifest["files"][0]["unpacked_bytes"] = 1000.into();
    fs::write(&file, manifest.to_string()).expect("written");
    assert_refused(&zkd(&["snapshot", &location]), "unpacks to more than 1000 bytes");
}

#[test]
fn a_source_of_the_wrong_kind_is_named() {
    let directory = tempfile::tempdir().expect("a directory");
    let run = |arguments: &[&str]| command(arguments).current_dir(&directory).output().expect("zkd runs");
    let keys: String = (0..6000).map(|number| format!("key{number}=1\n")).collect();
    for (content, cause) in [
        (EXPORT.as_bytes().to_vec(), "is an export"),
        (gzip(&utf16(EXPORT)), "is an export"),
        (b"PK\x03\x04".to_vec(), "is an archive"),
        (keys.into_bytes(), "more than 5000 settings"),
        (vec![b'x'; 5 << 20], "larger than 4 MiB"),
    ] {
        fs::write(directory.path().join("source"), content).expect("written");
        assert_refused(&run(&["restore", "source", "--data-dir", "restored"]), cause);
    }
    assert_refused(&run(&["export", "backupz", "/app", "--before-delete", "/app"]), "no file or directory backupz");
}
