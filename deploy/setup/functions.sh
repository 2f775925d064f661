#!/bin/sh
# How the Debian package, the RPM and the tarball set up a host. They never replace a configuration or data, and they start zkd
# only if they have created both. Other scripts source this file.
conf=/etc/zookeeper/conf
data=/var/lib/zookeeper
# The Debian package keeps the configuration here, and the data if the purge of Debian's zookeeper would delete them. The two
# paths above are links then.
own=/etc/zookeeper/conf_zkd
kept=/var/lib/zkd

# Whether $1 is a symbolic link that no package has made.
is_admin_link() {
    case $(readlink "$1") in
        '' | zkd | /etc/alternatives/*) return 1 ;;
    esac
}

# Whether $1 is such a link, and its target is missing: it may be on a disk that is not mounted now.
is_unmounted() {
    is_admin_link "$1" && [ ! -e "$1" ]
}

# Prints the first sign of a server that this package has not set up, whatever its unit is called and whether it runs or not.
# Must run before the package creates its own directories.
find_other_server() {
    for directory in $data $kept; do
        if [ -n "$(find -H $directory -mindepth 1 -maxdepth 1 ! -name lost+found -print -quit 2>/dev/null)" ]; then
            echo "$directory already has files"
            return
        fi
    done
    # Its dataDir may be anywhere, also on a disk that is not mounted now.
    for file in $conf/zoo.cfg $own/zoo.cfg /etc/zookeeper/conf_example/zoo.cfg; do
        if [ -e $file ] || [ -L $file ]; then
            echo "$file already exists"
            return
        fi
    done
    for directory in $data $kept $conf $own; do
        if is_unmounted $directory; then
            echo "$directory is a link to a directory that is missing"
            return
        fi
    done
    # zkd.service conflicts with these, so its start would stop them.
    for unit in zookeeper.service zookeeper-server.service; do
        if systemctl list-unit-files $unit 2>/dev/null | grep -q "^$unit"; then
            echo "$unit is installed"
            return
        fi
    done
    # Whatever its ports are, a new server could take one that it needs at its next start. postrm has the same pattern.
    if grep -qsaE 'org\.apache\.[a-z.]*\.(QuorumPeerMain|ZooKeeperServerMain|ZooKeeperStarter|ConfigurationStoreStarter)' /proc/[0-9]*/cmdline; then
        echo "Apache ZooKeeper is running"
        return
    fi
    # zkd would take the port as soon as that server stops, and show its clients an empty database. 0885 is 2181; 0A is LISTEN.
    if grep -qs ':0885 [0-9A-F:]* 0A ' /proc/net/tcp /proc/net/tcp6; then
        echo "a server already listens on port 2181"
    fi
}

# $1 is the result of find_other_server. docs/operator-guide/migration.md has the same procedure.
explain_other_server() {
    cat <<END
zkd: the service is not enabled and not started, because $1.
zkd: To replace Apache ZooKeeper, leave it running, and follow what this command prints:
zkd:   sudo zkd migrate check
zkd: To continue with zkd's own data, add --config and the path of their zoo.cfg.
END
}

# Prints the user ID (passwd %u) or group ID (group %g) of the directory $3, if it exists and that ID has no name.
orphaned_id() {
    id=$(stat --dereference --format "$2" "$3" 2>/dev/null) || return 0
    getent "$1" "$id" >/dev/null || echo "$id"
}

# The files in the directory $1 keep their owner, even if the user was removed.
create_user() {
    if ! getent group zookeeper >/dev/null; then
        gid=$(orphaned_id group %g "$1")
        groupadd --system ${gid:+--gid "$gid"} zookeeper
    fi
    if ! getent passwd zookeeper >/dev/null; then
        uid=$(orphaned_id passwd %u "$1")
        useradd --system ${uid:+--uid "$uid"} --gid zookeeper --home-dir $data --no-create-home --comment ZooKeeper \
            --shell /bin/false zookeeper
    fi
}

# Whether there is neither a file nor a link at $1.
is_free() {
    [ ! -e "$1" ] && [ ! -L "$1" ]
}

# Copies the default configuration from the directory $1 into the directory $2, unless that has a zoo.cfg.
create_configuration() {
    if is_free "$2"; then
        install -d "$2"
    fi
    if [ -d "$2" ] && is_free "$2/zoo.cfg"; then
        install -m 644 "$1/zoo_default.cfg" "$2/zoo.cfg"
    fi
}
