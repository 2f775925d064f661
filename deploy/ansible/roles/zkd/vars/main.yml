zkd_config: /etc/zookeeper/conf/zoo.cfg
zkd_current_hosts: "{{ zkd_hosts | rejectattr('is_retired') }}"
zkd_silent_hosts: "{{ zkd_current_hosts | rejectattr('state') | map(attribute='name') }}"
zkd_is_new_ensemble: "{{ zkd_hosts | selectattr('state') | selectattr('state.epoch') | length == 0 }}"
zkd_package_is_outdated: "{{ zkd_host.state.package_checksum != zkd_package_file.stat.checksum }}"
zkd_draining_ids: "{{ zkd_listing.output.members | selectattr('draining') | map(attribute='id') }}"
zkd_has_leader: "{{ zkd_listing.output.leader | default(none) is not none }}"

# How the control host reaches the ensemble.
zkd_connection:
  - --server={{ zkd_current_hosts | map(attribute='address') | map('regex_replace', '$', ':2181') | join(',') }}
  - --cacert={{ zkd_ca_pem }}
  - --cert={{ zkd_superuser_pem }}

# The settings that `zkd init` writes.
zkd_base_settings:
  tickTime: 2000
  initLimit: 10
  syncLimit: 5
  autopurge.purgeInterval: 1
  autopurge.snapRetainCount: 3
  4lw.commands.whitelist: srvr,ruok,mntr
  ssl.clientAuth: need
  serverCnxnFactory: org.apache.zookeeper.server.NettyServerCnxnFactory
  fips-mode: false
  quorumListenOnAllIPs: true
  sharedSettings: true
  enforceQuota: true
  protectQuotasAndRoot: true

# The playbooks rely on these, so zkd_settings must not have them.
zkd_fixed_settings:
  dataDir: /var/lib/zookeeper
  secureClientPort: 2181
  ssl.keyStore.location: /etc/zookeeper/conf/server.pem
  ssl.trustStore.location: /etc/zookeeper/conf/client-cas.pem
  client.certReload: true
  sslQuorum: true
  ssl.quorum.keyStore.location: /etc/zookeeper/conf/server.pem
  ssl.quorum.trustStore.location: /etc/zookeeper/conf/ca.pem
  sslQuorumReloadCertFiles: true
  admin.serverPort: 8080
  admin.forceHttps: true
  admin.needClientAuth: true
  X509AuthenticationProvider.superUser: "{{ zkd_superuser }}"
  bootstrapOnce: true
  reconfigEnabled: true
  standaloneEnabled: false

# A dry run of `zkd init` or `zkd cert server` writes no files.
zkd_missing_files: "{{ 'ignore' if ansible_check_mode and not zkd_own_certificates else 'strict' }}"

zkd_pem_files:
  server.pem: "{{ zkd_server_pem }}"
  ca.pem: "{{ zkd_ca_pem }}"
  client-cas.pem: "{{ zkd_client_cas_pem }}"
  superuser: "{{ zkd_superuser_pem }}"
zkd_has_directory: "{{ (zkd_directory ~ '/ca/ensemble.toml') is file }}"

# On the control host. Hosts that have lost their disks look like new ones, so only this file tells them apart.
zkd_existence_file: "{{ zkd_directory }}/ensemble-exists"
# On each host, while the members may have different databases.
zkd_unfinished_file: /etc/zookeeper/conf/unfinished-playbook
