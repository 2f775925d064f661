//! The script that installs a server's directory on its host. Configuration management may run an old copy of it at every pass.

use zkd_core::shell_word::quoted;

use super::inventory::{SERVICE_INSTALL_DIR, ServerRecord};

pub(crate) const INSTALL_SCRIPT: &str = "install.sh";
/// The service of the Debian package and of conf/zkd.service runs as this user.
pub(super) const INSTALL: &str = "sudo install -o zookeeper -g zookeeper";

pub(crate) fn install_script(server: &ServerRecord) -> String {
    let (installed, data) = (quoted(&server.install_dir), quoted(&server.data_dir));
    let (id, myid) = (server.id, if server.has_data_inside() { "data/myid" } else { "myid" });
    let start = match &*server.install_dir {
        SERVICE_INSTALL_DIR => "sudo systemctl enable zkd\nsudo systemctl $action zkd".to_owned(),
        _ => start_without_service(id, &installed),
    };
    format!(
        r#"#!/bin/sh
# Installs the files of server {id} from this directory, and starts zkd.
# If the server has joined its ensemble already, it keeps its files, and is only started if it is stopped.
set -eu
cd "$(dirname "$0")"
# root needs no sudo.
command -v sudo >/dev/null && as_user=sudo || {{ as_user=runuser; sudo() {{ "$@"; }}; }}
has_joined() {{ sudo grep -qs '[1-9]' "$1/version-2/currentEpoch"; }}
refuse() {{ echo "Nothing was changed: $1. To set this host up anew, stop zkd and move $data/version-2 away." >&2; exit 1; }}
# The data may have been moved since the installation.
data=$(sudo sed -n 's/^dataDir=//p' {installed}/zoo.cfg 2>/dev/null | tail -n 1)
has_joined "$data" || data={data}
if sudo test -f {installed}/server.pem && has_joined "$data"; then
    [ "$(sudo cat "$data/myid" | tr -dc 0-9)" = {id} ] || refuse "$data does not belong to server {id}"
    [ "$(sudo cat {installed}/ca.pem)" = "$(cat ca.pem)" ] ||
        refuse "this server has another ca.pem, so this directory is outdated, or is that of another ensemble"
    echo "Server {id} has data already, so it keeps its zoo.cfg and its certificates in" {installed}
    action=start
else
    data={data}
    {INSTALL} -d {installed}
    {INSTALL} -m 600 --backup=numbered zoo.cfg ./*.pem {installed}
    {INSTALL} -m 750 -d "$data"
    {INSTALL} -m 644 {myid} "$data"
    action=restart
fi
{start}
"#
    )
}

/// Starts a server so that it outlasts the terminal and the login, and fails if it does not start. systemd may kill whatever a login
/// leaves behind (`KillUserProcesses`), so there it becomes a transient service.
fn start_without_service(id: i64, installed: &str) -> String {
    format!(
        r#"if [ "$action" = start ]; then
    case $(systemctl is-active zkd-{id} 2>/dev/null) in active | activating) exit 0 ;; esac
    pid=$(sudo cat "$data/zookeeper_server.pid" 2>/dev/null) && sudo grep -qsF zoo.cfg "/proc/$pid/cmdline" && exit 0
fi
cd /
# On some systems, sudo does not search /usr/local/bin.
zkd=$(PATH=$PATH:/usr/local/bin; command -v zkd) || zkd=zkd
if [ -d /run/systemd/system ]; then
    sudo systemctl stop zkd-{id} 2>/dev/null || true
    sudo systemd-run --quiet --collect --unit zkd-{id} --uid zookeeper -p Type=notify -p Restart=always -p RestartSec=5 \
        -p RestartPreventExitStatus=16 -p LogRateLimitIntervalSec=1s -p LogRateLimitBurst=10000000 \
        "$zkd" --config {installed}/zoo.cfg
    echo "Server {id} runs as the service zkd-{id} until the next reboot. Its log: journalctl -u zkd-{id}"
else
    # The log also has the lines of earlier starts.
    starts=$(sudo sh -c 'cat "$0"/logs/*.out 2>/dev/null | grep -c "listening for clients"' {installed}) || true
    $as_user -u zookeeper -- env ZOO_LOG_DIR={installed}/logs "$zkd" server --config {installed} restart ||
        {{ sudo sh -c 'tail -n 5 "$0"/logs/*.out' {installed} >&2; exit 1; }}
    # That command watches the server for only a second. With a quiet logLevel, half a minute without an exit has to do.
    sudo sh -c 'for second in $(seq 30); do
        grep -qs . "/proc/$(cat "$1/zookeeper_server.pid" || echo none)/cmdline" || {{ tail -n 5 "$0"/logs/*.out >&2; exit 1; }}
        [ "$(cat "$0"/logs/*.out | grep -c "listening for clients")" -le "$2" ] || break
        sleep 1
    done' {installed} "$data" "$starts"
    echo "Server {id} runs until the next reboot. Its log is in" {installed}/logs
fi"#
    )
}
