//! Reads zookeeper-env.sh and java.env in the configuration directory. They are shell scripts: Apache's scripts source them and use
//! the variables that they set. So a shell runs them here, too.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs, io};

use rustix::fs::{Mode, RawMode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use zkd_io::platform::PRINT_ENVIRONMENT;

use super::assignments;

/// What the shell files can see of the script that sources them.
pub(super) struct ScriptContext<'a> {
    /// The name by which the script was called: `$0`.
    pub(super) called: &'a str,
    /// The arguments of the script, without `--config DIR`.
    pub(super) args: &'a [String],
    /// The directory of the script.
    pub(super) bin_dir: &'a str,
    /// The directory of the configuration and of these files.
    pub(super) config_dir: &'a str,
}

/// The files, in the order in which Apache sources them.
pub(crate) const FILES: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// Apache's scripts need bash. If there is none, another shell is used, as long as it reports no error.
const SHELLS: [&str; 2] = ["bash", "sh"];

/// Sources the files. Descriptor 3 gets the environment; what the files themselves print goes elsewhere.
const SCRIPT: &str = r#"
exec 3>&1
if [ -n "$BASH_VERSION" ]; then exec 1>&2; else exec 1>/dev/null; fi
set -a
SOURCE_FILES
printf 'UMASK=%s\0DESCRIPTORS=%s\0' "$(umask)" "$(ulimit -H -n)" >&3
"#;

/// Variables that change even if no file sets them: the shell's own, and those of [`SCRIPT`].
const OF_THE_SHELL: [&str; 6] = ["_", "SHLVL", "PWD", "OLDPWD", "UMASK", "DESCRIPTORS"];

/// Runs the files that exist, and returns the variables that they change.
///
/// # Errors
/// A file cannot be read completely. The message names the file and, if possible, the line. Later lines may contain security
/// settings, so the server must not start without them.
pub(super) fn variables(at: &ScriptContext<'_>) -> Result<BTreeMap<String, String>, String> {
    variables_from_shells(&SHELLS, &script_files(at), at)
}

fn script_files(at: &ScriptContext<'_>) -> Vec<String> {
    FILES.iter().map(|name| format!("{}/{name}", at.config_dir)).collect()
}

/// Like [`variables`], using the first of these shells that exists. Variables that the files unset are empty.
fn variables_from_shells(
    shells: &[&str],
    all: &[String],
    at: &ScriptContext<'_>,
) -> Result<BTreeMap<String, String>, String> {
    let files: Vec<_> = all.iter().filter(|file| Path::new(file).is_file()).cloned().collect();
    if files.is_empty() {
        return Ok(BTreeMap::new());
    }
    for file in &files {
        let text = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
        if text.starts_with(b"\xef\xbb\xbf") || text.contains(&0) {
            return Err(format!(
                "{file}: a shell cannot read this encoding; save the file as UTF-8 without a byte-order mark"
            ));
        }
    }
    for shell in shells {
        match run_with_shell(shell, all, at) {
            Err(ShellError::NoShell) => {}
            Err(ShellError::Message(text)) => return Err(text),
            Ok(variables) => return Ok(variables),
        }
    }
    let mut variables = own_variables(at);
    for file in &files {
        let text = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
        assignments::read(&String::from_utf8_lossy(&text), &mut variables, &|name| env::var(name).ok()).map_err(|line| {
            format!("{file}:{line}: this line needs a shell, and there is none on this machine; write NAME=VALUE, or install bash")
        })?;
    }
    Ok(variables)
}

/// The variables that zkEnv.sh sets before it sources these files.
fn own_variables(at: &ScriptContext<'_>) -> BTreeMap<String, String> {
    let pair = |name: &str, value: String| (name.to_owned(), value);
    BTreeMap::from([
        pair("ZOOBINDIR", at.bin_dir.to_owned()),
        pair("ZOOKEEPER_PREFIX", format!("{}/..", at.bin_dir)),
        pair("ZOOCFGDIR", at.config_dir.to_owned()),
    ])
}

enum ShellError {
    NoShell,
    Message(String),
}

fn run_with_shell(shell: &str, all: &[String], at: &ScriptContext<'_>) -> Result<BTreeMap<String, String>, ShellError> {
    let files = &all.iter().filter(|file| Path::new(file).is_file()).cloned().collect::<Vec<_>>();
    let is_bash = shell == "bash";
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => ShellError::NoShell,
        _ => ShellError::Message(format!("{shell}: {error}")),
    };
    // Other shells read this form differently, and report no error.
    let needs_bash = |file: &&String| fs::read_to_string(file).is_ok_and(|text| text.contains("$'"));
    if let Some(file) = files.iter().find(|file| !is_bash && needs_bash(file)) {
        return Err(ShellError::Message(format!("{file}: $'...' needs bash, which is not installed; install it")));
    }
    // After a syntax error, the shell would skip the rest of the file and continue.
    for file in files {
        let checked = Command::new(shell).arg("-n").arg(file).stdin(Stdio::null()).output().map_err(failed)?;
        if !checked.status.success() {
            return Err(ShellError::Message(first_line(&checked.stderr, file)));
        }
    }
    let mut command = Command::new(shell);
    let source = |file: &String| {
        let quoted = |text: &str| format!("'{}'", text.replace('\'', "'\\''"));
        // In Apache's script, an earlier file may change the directory.
        let beside = file.strip_prefix(at.config_dir).filter(|name| name.starts_with('/'));
        let file = beside.map_or_else(|| quoted(file), |name| format!("\"$ZOOCFGDIR\"{}", quoted(name)));
        format!("if [ -f {file} ]; then . {file} 3>&-; fi\n")
    };
    let script =
        SCRIPT.replace("SOURCE_FILES\n", &all.iter().map(source).collect::<String>()) + PRINT_ENVIRONMENT + " >&3\n";
    command.args(["-c", &script, at.called]).args(at.args).envs(own_variables(at)).stdin(Stdio::inherit());
    command.stderr(if is_bash { Stdio::inherit() } else { Stdio::piped() });
    let ended = command.output().map_err(failed)?;
    if !ended.stderr.is_empty() {
        let message = first_line(&ended.stderr, &files.join(", "));
        return Err(ShellError::Message(format!(
            "{message}: these files need bash, which is not installed; install it"
        )));
    }
    let names = files.join(", ");
    if !ended.status.success() || ended.stdout.is_empty() {
        return Err(ShellError::Message(format!(
            "{names}: {shell} exited before the end of the files, {}",
            ended.status
        )));
    }
    Ok(changed_variables(&ended.stdout))
}

/// The first line of an error message, up to an equals sign: a password may follow it.
fn first_line(message: &[u8], file: &str) -> String {
    let message = String::from_utf8_lossy(message);
    let line = message.lines().next().and_then(|line| line.split('=').next()).unwrap_or_default().trim();
    if line.is_empty() { format!("{file}: not a shell script") } else { line.to_owned() }
}

/// The variables that differ from the environment of this process, which also takes over the shell's limits.
/// A zero byte ends each variable in `environment`.
fn changed_variables(environment: &[u8]) -> BTreeMap<String, String> {
    let pairs = environment.split(|byte| *byte == 0).map(String::from_utf8_lossy);
    let all: BTreeMap<_, _> = pairs
        .filter_map(|pair| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())))
        .collect();
    if let Some(mask) = all.get("UMASK").and_then(|mask| RawMode::from_str_radix(mask, 8).ok()) {
        rustix::process::umask(Mode::from_bits_truncate(mask));
    }
    let limit = getrlimit(Resource::Nofile);
    if let Some(maximum) = all.get("DESCRIPTORS").and_then(|count| count.parse().ok())
        && limit.maximum != Some(maximum)
    {
        // The server raises its limit up to this maximum. The shell was allowed to change it, so this process is allowed to as
        // well.
        let current = limit.current.map(|current| current.min(maximum));
        let _stays = setrlimit(Resource::Nofile, Rlimit { current, maximum: Some(maximum) });
    }
    let own: BTreeMap<_, _> = env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .collect();
    let gone = own.keys().filter(|name| !all.contains_key(*name)).map(|name| (name.clone(), String::new()));
    let is_new = |(name, value): &(&String, &String)| own.get(*name) != Some(value);
    let new = all.iter().filter(is_new).map(|(name, value)| (name.clone(), value.clone()));
    new.chain(gone).filter(|(name, _)| !OF_THE_SHELL.contains(&name.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The value of `SERVER_JVMFLAGS` after one of these shells has run the files.
    fn flags(shells: &[&str], dir: &Path) -> Result<String, String> {
        let (dir, args) = (dir.display().to_string(), ["start".to_owned()]);
        let at = ScriptContext { called: "/opt/bin/zkServer.sh", args: &args, bin_dir: "/opt/bin", config_dir: &dir };
        variables_from_shells(shells, &script_files(&at), &at)
            .map(|variables| variables.get("SERVER_JVMFLAGS").cloned().unwrap_or_default())
    }

    /// The same value in a script that sources the files, as Apache's do.
    fn expected(dir: &Path) -> String {
        let script = "ZOOBINDIR=/opt/bin; ZOOCFGDIR=$1; set -- start; . \"$ZOOCFGDIR/zookeeper-env.sh\" >/dev/null; \
                      printf %s \"$SERVER_JVMFLAGS\"";
        let ended = Command::new("bash").args(["-c", script, "/opt/bin/zkServer.sh"]).arg(dir).output().expect("bash");
        String::from_utf8(ended.stdout).expect("text")
    }

    /// Lines as in real files.
    const FORMS: [&str; 26] = [
        "SERVER_JVMFLAGS=-Da=1",
        "export SERVER_JVMFLAGS=\"-Da=1 -Db=2\"  # why",
        "SERVER_JVMFLAGS='-Da=$1'\nexport SERVER_JVMFLAGS",
        "export SERVER_JVMFLAGS=-Da=1\nexport CLASSPATH=$CLASSPATH:/usr/share/zookeeper/*\n\
         export SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -Db=2\"",
        "SERVER_JVMFLAGS=-Da=1\nSERVER_JVMFLAGS+=\" -Db=2\"\nexport SERVER_JVMFLAGS",
        "export SERVER_JVMFLAGS=\"-Da=1\n-Db=2\"",
        "SERVER_JVMFLAGS=\"\n-Da=1\n-Db=2\n\"",
        "SERVER_JVMFLAGS=-Da=1; export SERVER_JVMFLAGS",
        "SERVER_JVMFLAGS=${NOBODY_HAS_THIS:-'-Da=1'}",
        "X=5\nSERVER_JVMFLAGS=\"-Da=${X}0\"",
        "SERVER_JVMFLAGS=\"-Da=$(echo 7)\"",
        "SERVER_JVMFLAGS=`echo -Da=7`",
        "if [ \"$1\" = start ]; then SERVER_JVMFLAGS=-Da=1; fi",
        "[ -f /nowhere ] && SERVER_JVMFLAGS=-Da=1",
        "SERVER_JVMFLAGS=-Da=1 \\\n  true\nSERVER_JVMFLAGS=-Db=2",
        "SERVER_JVMFLAGS=\"-Da=1 \\\n-Db=2\"",
        "SERVER_JVMFLAGS=-Da=\\\"x\\\\y",
        "SERVER_JVMFLAGS=\"-Da=\\$x\\q\"",
        "SERVER_JVMFLAGS=-Da=#1 #2",
        "SERVER_JVMFLAGS=-Da=$ZOOBINDIR/../x",
        "SERVER_JVMFLAGS=-Da=1 OTHER=2",
        "echo hello\nSERVER_JVMFLAGS=-Da=1",
        "X=(1 2)\nSERVER_JVMFLAGS=-Da=${X[1]}",
        "[[ $1 == st* ]] && SERVER_JVMFLAGS=-Da=1",
        "SERVER_JVMFLAGS=-Da=1\nunset SERVER_JVMFLAGS",
        "SERVER_JVMFLAGS=$'-Da=1\\t'",
    ];

    #[test]
    fn variables_have_the_values_that_bash_gives_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut by_sh, mut by_none) = (0, 0);
        for form in FORMS {
            fs::write(dir.path().join("zookeeper-env.sh"), format!("{form}\n")).expect("written");
            let expected = expected(dir.path());
            assert_eq!(flags(&SHELLS, dir.path()), Ok(expected.clone()), "{form}");
            // Other shells, and the built-in parser, cannot read all forms. They must then fail rather than return a wrong value.
            for (shells, count) in [(&["sh"][..], &mut by_sh), (&["no-such-shell"], &mut by_none)] {
                match flags(shells, dir.path()) {
                    Ok(flags) => {
                        assert_eq!(flags, expected, "{shells:?}: {form}");
                        *count += 1;
                    }
                    Err(error) => assert!(error.contains("zookeeper-env.sh"), "{error}"),
                }
            }
        }
        assert!(by_sh >= 20 && by_none >= 10, "{by_sh} {by_none}");
    }

    #[test]
    fn unreadable_files_are_refused_with_the_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let refused = |name: &str, text: &str, shells: &[&str]| {
            let file = dir.path().join(name);
            fs::write(&file, text).expect("written");
            let error = flags(shells, dir.path()).expect_err(text);
            fs::remove_file(&file).expect("removed");
            error.replace(&dir.path().display().to_string(), "DIR")
        };
        let open = refused("java.env", "A=1\nif true; then\n", &SHELLS);
        assert!(open.starts_with("DIR/java.env: ") && open.contains("line 3"), "{open}");
        let none = refused("java.env", "A=1\n\nA=$(date)\n", &[]);
        assert!(none.starts_with("DIR/java.env:3: this line needs a shell"), "{none}");
        assert!(
            refused("java.env", "exit 3\n", &SHELLS).contains("exited before the end of the files, exit status: 3")
        );
        assert!(refused("zookeeper-env.sh", "\u{feff}A=1\n", &SHELLS).contains("byte-order mark"));
        let secret = refused("java.env", "A=1\nA+=\" -Dsecret=x\"\n", &["sh"]);
        assert!(!secret.contains("secret") || secret.contains("need bash"), "{secret}");
        assert_eq!(flags(&SHELLS, dir.path()), Ok(String::new()), "there are no files");
    }
}
