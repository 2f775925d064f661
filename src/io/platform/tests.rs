//! Runs the same tests with this system's functions and with the fallbacks, which also keeps their signatures alike.

macro_rules! tests_of {
    ($name:ident, $($platform:ident)::+) => {
        mod $name {
            use std::fs::{self, File};
            use std::io::ErrorKind;
            use std::process::{Command, Stdio};
            use std::time::Duration;

            use rustix::io::Errno;
            use rustix::process::{Pid, Resource, getrlimit};

            use $($platform)::+ as platform;

            /// Whether it has worked. The only other outcome is the error for which callers have a way round.
            fn is_done(result: std::io::Result<()>) -> bool {
                let is_known = |error: &std::io::Error| {
                    matches!(Errno::from_io_error(error), Some(Errno::OPNOTSUPP | Errno::INVAL))
                };
                assert!(result.as_ref().err().is_none_or(is_known), "{result:?}");
                result.is_ok()
            }

            #[test]
            fn sockets_are_attributed_to_their_user_or_to_nobody() {
                let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
                let own = (listener.local_addr().expect("an address"), rustix::process::geteuid().as_raw());
                match platform::tcp_listeners() {
                    Ok(listeners) => assert!(listeners.contains(&own), "{listeners:?}"),
                    Err(error) => assert_eq!(error.kind(), ErrorKind::Unsupported),
                }
                // The kernel reports 0 for a peer in another PID namespace.
                let (socket, _peer) = std::os::unix::net::UnixStream::pair().expect("sockets");
                assert!(!platform::is_signalable_peer(&socket, 0));
            }

            #[test]
            fn a_file_operation_has_its_whole_effect_or_none() {
                let dir = tempfile::tempdir().expect("a directory");
                let (one, other) = (dir.path().join("one"), dir.path().join("other"));
                fs::write(&one, [1; 8192]).and_then(|()| fs::write(&other, [2])).expect("writes");
                let file = File::options().write(true).open(&one).expect("opens");
                let mut expected = vec![1; 8192];
                is_done(platform::set_direct(&file, true));
                platform::set_direct(&file, false).expect("every file can use the cache");
                if is_done(platform::allocate(&file, 8192, 100).map_err(Into::into)) {
                    expected.resize(8292, 0);
                }
                if is_done(platform::punch_hole(&file, 0, 4096)) {
                    expected[..4096].fill(0);
                }
                platform::drop_from_cache(&file);
                let parent = File::open(dir.path()).expect("opens");
                let (long, short) = if is_done(platform::exchange(&parent, "one", "other")) { (other, one) } else { (one, other) };
                assert!(fs::read(long).expect("reads") == expected);
                assert_eq!(fs::read(short).expect("reads"), [2]);
            }

            #[test]
            fn a_directory_that_is_opened_for_searching_leads_to_its_files() {
                let file = tempfile::NamedTempFile::new().expect("a file");
                let (dir, name) = (file.path().parent().expect("a parent"), file.path().file_name().expect("a name"));
                let dir = rustix::fs::open(dir, platform::SEARCH_ONLY, rustix::fs::Mode::empty()).expect("opens");
                assert!(rustix::fs::statat(dir, name, rustix::fs::AtFlags::empty()).is_ok());
            }

            #[test]
            fn a_directory_that_exists_is_not_taken_for_removed() {
                let dir = tempfile::tempdir().expect("a directory");
                assert!(!platform::is_unlistable_as_removed(&File::open(dir.path()).expect("opens")));
            }

            #[test]
            fn another_file_system_is_not_taken_for_btrfs() {
                assert!(!platform::frees_only_whole_extents(&File::open("/dev/null").expect("opens")));
            }

            #[test]
            fn an_exit_is_noticed_before_the_child_is_reaped() {
                let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("starts");
                let pid = Pid::from_child(&child);
                assert!(!platform::exits_within(pid, Duration::from_millis(20)));
                drop(child.stdin.take());
                assert!(platform::exits_within(pid, Duration::from_secs(60)));
                assert!(child.wait().expect("it can still be reaped").success());
                assert!(platform::exits_within(pid, Duration::ZERO));
            }

            #[test]
            fn the_environment_is_printed_with_its_line_ends() {
                let mut shell = Command::new("sh");
                let printed = shell.args(["-c", platform::PRINT_ENVIRONMENT]).env("A", "1\n2").output().expect("runs");
                assert!(printed.stdout.split(|byte| *byte == 0).any(|pair| pair == b"A=1\n2"));
            }

            #[test]
            fn random_bytes_fill_the_buffer() {
                let mut bytes = [0; 1000];
                platform::fill_random(&mut bytes).expect("the system has them");
                assert!(bytes.chunks(20).all(|part| part != [0; 20]));
            }

            #[test]
            fn the_process_finds_its_program_and_its_descriptors() {
                let canonical = |path: std::io::Result<_>| path.and_then(fs::canonicalize).expect("a program");
                assert_eq!(canonical(platform::own_program()), canonical(std::env::current_exe()));
                assert!(fs::read_dir(platform::DESCRIPTORS_DIR).expect("a directory").count() >= 3);
                let before = getrlimit(Resource::Nofile);
                platform::raise_descriptor_limit().expect("is allowed");
                let least = before.maximum.unwrap_or(u64::MAX).min(10_240).max(before.current.unwrap_or(0));
                assert!(getrlimit(Resource::Nofile).current.is_none_or(|current| current >= least));
            }

            #[test]
            fn what_a_system_lacks_is_unsupported_or_harmless() {
                let results = std::thread::spawn(|| {
                    let results = [
                        platform::abstract_address(b"name").map(drop),
                        platform::read_kernel_file("/proc/self/stat").map(drop),
                        platform::set_thread_niceness(19),
                    ];
                    platform::make_thread_idle();
                    results
                });
                for error in results.join().expect("ends").into_iter().filter_map(Result::err) {
                    assert_eq!(error.kind(), ErrorKind::Unsupported);
                }
                let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
                platform::set_unacknowledged_timeout(&socket, Some(Duration::from_secs(1))).expect("never ends a connection");
                platform::keep_little_unsent(&socket);
                platform::limit_unsent(&socket, 1 << 20);
                platform::resume_soon_after_outage(&socket);
                platform::disable_huge_pages().expect("is allowed");
                let builder = reqwest::Client::builder().tls_certs_only([]);
                platform::without_unacknowledged_timeout(builder).build().expect("a client");
            }
        }
    };
}

tests_of!(this_system, crate::platform);
tests_of!(fallbacks, crate::platform::portable);
