//! Data directories with accents in their names, which Apache servers or the first release of zkd spelt differently.

use std::fs;
use std::path::PathBuf;

use crate::support::{Server, eventually, zkd};

const FIRST_RELEASE: &str = "the first release of zkd read";
/// How the first release spelt `données` in an ISO-8859-1 file.
const REPLACED: &str = "donn\u{fffd}es";

/// Replaces zoo.cfg by one that ends with these bytes. Paths are relative to the directory of that file.
fn configure(server: &Server, lines: &[u8]) {
    server.configure("");
    let text = fs::read(server.config_file()).expect("zoo.cfg");
    fs::write(server.config_file(), [&text, lines].concat()).expect("zoo.cfg is written");
}

fn directory(server: &Server, name: &str) -> PathBuf {
    server.config_file().with_file_name(name)
}

/// A stopped server that has created `/kept` with `key` set to `name`.
fn server_with_data(key: &str, name: &str) -> Server {
    let mut server = Server::standalone(&format!("{key}={name}\n"));
    server.connect().create("/kept", "data").expect("created");
    server.stop();
    server
}

/// Checks that the server refuses to start, and says where the data are.
#[track_caller]
fn assert_refuses(server: &mut Server, key: &str, now: &str, before: &str, reader: &str) {
    server.launch();
    let expected = format!("{key}: {now} is empty, and the data are in {before}, because {reader}");
    eventually("the server refuses to start", || {
        assert_eq!(server.mode(), None, "the server has started without the data in {before}");
        server.log().contains(&expected).then_some(())
    });
    assert_eq!(server.wait_until_ended().code(), Some(2));
    assert!(!directory(server, now).exists(), "a refusal creates nothing");
}

#[test]
fn data_under_another_spelling_are_found_and_open_through_a_link() {
    let cases: [(&str, &[u8], &str, &str, &str); 7] = [
        ("dataDir", b"donn\xe9es", "données", REPLACED, FIRST_RELEASE),
        ("dataLogDir", b"donn\xe9es", "données", REPLACED, FIRST_RELEASE),
        // Two bytes that begin a character of UTF-8 became one U+FFFD.
        ("dataDir", b"\xe9\xb0x", "é°x", "\u{fffd}x", FIRST_RELEASE),
        ("dataDir", b"\\u00e9t\xe9", "été", "ét\u{fffd}", FIRST_RELEASE),
        // The path is UTF-8, and a comment makes the file ISO-8859-1.
        ("dataDir", b"donn\xc3\xa9es\n# caf\xe9", "donnÃ©es", "données", FIRST_RELEASE),
        ("dataDir", b"donn\xc3\xa9es", "données", "donnÃ©es", "Apache servers read"),
        ("dataLogDir", b"donn\xe9es", "données", "donn?es", "Apache servers read"),
    ];
    for (key, value, now, before, reader) in cases {
        let mut server = server_with_data(key, before);
        configure(&server, &[key.as_bytes(), b"=", value, b"\n"].concat());
        assert_refuses(&mut server, key, now, before, reader);
        let log = server.log();
        let (_, advice) = log.split_once("; make ").expect("a remedy");
        let (link, rest) = advice.split_once(" a symbolic link to ").expect("a link");
        let (target, _) = rest.split_once(", so that").expect("its target");
        assert!(link.starts_with('/') && target.starts_with('/'), "{advice}");
        std::os::unix::fs::symlink(target, link).expect("linked");
        server.start();
        assert_eq!(server.connect().get("/kept").expect("kept").0, "data", "{key}={now}");
    }
}

#[test]
fn a_member_is_told_where_its_data_are_and_not_that_myid_is_missing() {
    let mut server = server_with_data("dataDir", REPLACED);
    fs::write(directory(&server, REPLACED).join("myid"), "1").expect("myid is written");
    let members =
        server.member_line(zkd_core::wire::ids::Sid(1)) + "standaloneEnabled=false\ninitLimit=10\nsyncLimit=5\n";
    configure(&server, &[members.as_bytes(), b"dataDir=donn\xe9es\n"].concat());
    assert_refuses(&mut server, "dataDir", "données", REPLACED, FIRST_RELEASE);
}

#[test]
fn the_check_before_a_migration_names_the_other_directory() {
    let server = server_with_data("dataDir", REPLACED);
    let parent = directory(&server, "");
    configure(&server, &[b"dataDir=", parent.as_os_str().as_encoded_bytes(), b"donn\xe9es\n"].concat());
    let output = zkd(&["migrate", "check", "--config", server.config_file().to_str().expect("UTF-8")]);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!output.status.success() && said.contains(FIRST_RELEASE), "{said}");
}

#[test]
fn data_under_both_spellings_get_a_warning_unless_one_is_a_link() {
    let mut server = server_with_data("dataDir", "données");
    let (now, before) = (directory(&server, "données"), directory(&server, REPLACED));
    let warning = format!("there are also data in {REPLACED}");
    configure(&server, b"dataDir=donn\xe9es\n");
    std::os::unix::fs::symlink(now, &before).expect("a link");
    server.start();
    server.stop();
    assert!(!server.log().contains(&warning));

    fs::remove_file(&before).expect("a link");
    fs::create_dir_all(before.join("version-2")).expect("a new directory");
    fs::write(before.join("version-2/log.1"), "").expect("a new file");
    server.start();
    assert!(server.log().contains(&warning));
    assert_eq!(server.connect().get("/kept").expect("kept").0, "data");
}

#[test]
fn data_under_the_name_that_0_6_0_read_are_not_passed_over() {
    for (line, now, before) in
        [("a\\uD83D\\uDE00", "a😀", "a\u{fffd}\u{fffd}"), ("a\u{a0}", "a\u{a0}", "a"), ("a\u{1a}", "a", "a\u{1a}")]
    {
        let mut server = server_with_data("dataDir", &format!("{before}/"));
        configure(&server, format!("dataDir={line}\n").as_bytes());
        // Apache has left data under the right name.
        fs::create_dir_all(directory(&server, now).join("version-2")).expect("a new directory");
        fs::write(directory(&server, now).join("version-2/log.1"), "").expect("a new file");
        server.launch();
        assert_eq!(server.wait_until_ended().code(), Some(2));
        assert!(server.log().contains("which is how zkd 0.6.0 read that line"), "{line}");

        configure(&server, format!("dataDir={before}/\n").as_bytes());
        fs::remove_dir_all(directory(&server, now)).expect("removed");
        server.start();
        assert_eq!(server.connect().get("/kept").expect("kept").0, "data");
    }
}
