# scripts/release fills in the version, and defines zkd_files as a directory with the files.
Name: zkd
Version: @VERSION@
Release: 1
Summary: Coordination server compatible with Apache ZooKeeper
License: Apache-2.0
# The binary is static.
AutoReqProv: no
Requires(post): /usr/sbin/groupadd /usr/sbin/useradd coreutils findutils grep
Recommends: ca-certificates tzdata

%description
zkd speaks ZooKeeper's protocols and keeps ZooKeeper's files, without Java.

The package does not own /etc/zookeeper/conf/zoo.cfg and /var/lib/zookeeper. It
creates them if they are missing, and never replaces or removes them.

%install
mkdir -p "%{buildroot}"
cp -a "%{zkd_files}/." "%{buildroot}"

%post
if [ "$1" -eq 1 ]; then
    /usr/share/zkd/set-up-host || :
elif [ -d /run/systemd/system ]; then
    # After an upgrade, the services stay enabled or disabled, running or stopped.
    systemctl daemon-reload || :
    systemctl try-restart zkd.service zkd-backup.service || :
fi

%preun
if [ "$1" -eq 0 ]; then
    systemctl --quiet disable zkd-backup.service zkd.service || :
    [ ! -d /run/systemd/system ] || systemctl stop zkd-backup.service zkd.service || :
fi

%postun
if [ "$1" -eq 0 ]; then
    [ ! -d /run/systemd/system ] || systemctl daemon-reload || :
    echo "zkd: no configuration and no data were removed."
fi

%files
%defattr(-,root,root,755)
%config(noreplace) /etc/default/zkd-backup
/usr/bin/zkd
/usr/lib/systemd/system/*.service
/usr/share/bash-completion/completions/zkd
/usr/share/fish/vendor_completions.d/zkd.fish
/usr/share/zsh/site-functions/_zkd
/usr/share/zkd
%doc /usr/share/doc/zkd
%doc /usr/share/man/man1/*
%license /usr/share/licenses/zkd
