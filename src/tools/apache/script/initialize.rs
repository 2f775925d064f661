//! `zkServer-initialize.sh`: creates the data directories of a new server (ops-surface.md 4.1).

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use zkd_io::disk::{Directories, OpenError, RealDisk};

use super::{ScriptEnv, print_error_line, print_text, setting};

#[derive(Default)]
struct InitializeOptions {
    my_id: Option<String>,
    force: bool,
}

pub(crate) fn run(called: &str, mut args: Vec<String>) -> ExitCode {
    let mut env = ScriptEnv::new(called, &mut args);
    if let Some(why) = &env.files_error {
        print_error_line(format!("zkd: {why}"));
        return ExitCode::FAILURE;
    }
    let mut options = InitializeOptions::default();
    let mut args = args.into_iter();
    while let Some(arg) = args.next() {
        let (name, value) = split(&arg);
        let mut value = || value.map(str::to_owned).or_else(|| args.next());
        match name {
            "--configfile" => env.config = value().unwrap_or_default(),
            "--myid" => options.my_id = value(),
            "--force" => options.force = true,
            "-h" | "--help" => return usage(called),
            _ => {
                print_text(&format!("Unknown option: {arg}\n"));
                return usage(called);
            }
        }
    }
    match initialize(&env.config, &options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(InitializeError::Message(text)) => {
            print_text(&format!("{text}\n"));
            ExitCode::FAILURE
        }
        Err(error) => {
            print_error_line(format!("zkd: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Splits an option from its value after `=`. Only two options have a value, so `--force=no` is an unknown option.
fn split(arg: &str) -> (&str, Option<&str>) {
    match arg.split_once('=') {
        Some((name @ ("--configfile" | "--myid"), value)) if !value.is_empty() => (name, Some(value)),
        _ => (arg, None),
    }
}

fn usage(called: &str) -> ExitCode {
    print_text(&format!(
        "usage: {called} [--configfile FILE] [--myid N] [--force]\n\
         Creates empty data directories for the server that FILE configures. With --force it deletes existing data.\n"
    ));
    ExitCode::FAILURE
}

#[derive(Debug, thiserror::Error)]
enum InitializeError {
    #[error("{0}")]
    Message(String),
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error(transparent)]
    InUse(OpenError),
}

fn initialize(config: &str, options: &InitializeOptions) -> Result<(), InitializeError> {
    if !Path::new(config).exists() {
        return Err(InitializeError::Message(format!("Unable to find config file at {config}")));
    }
    let text = fs::read(config).map_err(|error| at(Path::new(config), error))?;
    let text = zkd_core::config::decode(&text);
    let Some(data_dir) = setting(&text, "dataDir") else {
        return Err(InitializeError::Message(format!("Unable to determine dataDir from {config}")));
    };
    let log_dir = setting(&text, "dataLogDir");
    if options.force {
        print_text("Force enabled, data/txnlog directories will be re-initialized\n");
    }
    let dirs = [("data", Some(&data_dir)), ("txnlog", log_dir.as_ref())];
    for (what, dir) in dirs {
        let Some(dir) = dir.filter(|dir| Path::new(dir).join("version-2").is_dir()) else { continue };
        if !options.force {
            return Err(InitializeError::Message(format!(
                "ZooKeeper {what} directory already exists at {dir} (or use --force to force re-initialization)"
            )));
        }
        refuse_in_use(dir)?;
    }
    for (_, dir) in dirs {
        let Some(dir) = dir else { continue };
        remove(Path::new(dir))?;
        let data = Path::new(dir).join("version-2");
        fs::create_dir_all(&data).map_err(|error| at(&data, error))?;
    }
    match options.my_id.as_deref().filter(|id| !id.is_empty()) {
        Some(my_id) => {
            print_text(&format!("Using myid of {my_id}\n"));
            let file = Path::new(&data_dir).join("myid");
            fs::write(&file, format!("{my_id}\n")).map_err(|error| at(&file, error))?;
        }
        None => {
            print_text(&format!("No myid provided, be sure to specify it in {data_dir}/myid if using non-standalone\n"))
        }
    }
    let marker = Path::new(&data_dir).join("initialize");
    File::create(&marker).map(drop).map_err(|error| at(&marker, error))
}

/// Refuses a directory that a running zkd server has locked. Apache servers do not lock their directories.
fn refuse_in_use(dir: &str) -> Result<(), InitializeError> {
    let dir = PathBuf::from(dir);
    match RealDisk::lock(&Directories { data_dir: dir.clone(), data_log_dir: dir, autocreate: false }) {
        Err(error @ OpenError::Locked(_)) => Err(InitializeError::InUse(error)),
        _ => Ok(()),
    }
}

/// Removes the data in a directory. A mount point is emptied but not removed.
fn remove(dir: &Path) -> Result<(), InitializeError> {
    let (my_id, data) = (dir.join("myid"), dir.join("version-2"));
    accept_missing(&my_id, fs::remove_file(&my_id))?;
    match fs::symlink_metadata(&data) {
        Ok(metadata) if metadata.is_dir() => {}
        Ok(_) => return accept_missing(&data, fs::remove_file(&data)),
        Err(error) => return accept_missing(&data, Err(error)),
    }
    for entry in fs::read_dir(&data).map_err(|error| at(&data, error))? {
        let entry = entry.map_err(|error| at(&data, error))?;
        let is_dir = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let remove = if is_dir { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) };
        remove.map_err(|error| at(&entry.path(), error))?;
    }
    accept_missing(&data, fs::remove_dir(&data))
}

/// Ignores the error if a file is already gone, or if a directory is a mount point.
fn accept_missing(path: &Path, removed: io::Result<()>) -> Result<(), InitializeError> {
    use io::ErrorKind::{DirectoryNotEmpty, NotFound, ResourceBusy};
    match removed {
        Err(error) if !matches!(error.kind(), NotFound | ResourceBusy | DirectoryNotEmpty) => Err(at(path, error)),
        _ => Ok(()),
    }
}

fn at(path: &Path, error: io::Error) -> InitializeError {
    InitializeError::Io { path: path.to_owned(), error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_options_have_a_value() {
        assert_eq!(split("--myid=7"), ("--myid", Some("7")));
        assert_eq!(split("--configfile=/a=b"), ("--configfile", Some("/a=b")));
        for whole in ["--force", "--force=false", "--help=1", "--myid=", "--myid", "-h=x"] {
            assert_eq!(split(whole), (whole, None));
        }
    }
}
