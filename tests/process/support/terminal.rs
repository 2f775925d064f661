//! Runs shell commands on a pseudo terminal, which util-linux's `script` provides.

use std::process::{Command, Stdio};

use super::binary;

/// What the terminal has shown when the commands end, with plain line ends. `$ZKD` is the binary.
pub(crate) fn on_terminal(commands: &str) -> String {
    let mut script = Command::new("script");
    script.args(["--quiet", "--command", commands, "/dev/null"]).env_clear();
    script.envs([("TERM", "xterm"), ("SHELL", "/bin/sh"), ("PATH", "/usr/bin:/bin"), ("ZKD", binary())]);
    let mut process = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("script is installed");
    // At the end of its input, `script` would type Ctrl-D.
    let _keyboard = process.stdin.take();
    let output = process.wait_with_output().expect("a child");
    String::from_utf8_lossy(&output.stdout).replace("\r\n", "\n")
}
