# Each host also needs zkd_id, and the group needs zkd_package. docs/operator-guide/ansible.md explains all variables.
zkd_address: "{{ inventory_hostname }}"
zkd_settings: {}
zkd_executable: zkd
zkd_wait_seconds: 300

zkd_directory: "{{ inventory_dir }}/zkd-ensemble"
zkd_renew_days: 30

zkd_own_certificates: false
zkd_server_pem: "{{ zkd_directory }}/{{ zkd_address }}/server.pem"
zkd_ca_pem: "{{ zkd_directory }}/clients/admin/ca.pem"
zkd_client_cas_pem: "{{ zkd_directory }}/{{ zkd_address }}/client-cas.pem"
zkd_superuser_pem: "{{ zkd_directory }}/clients/admin/client.pem"
zkd_superuser: CN=super,OU=operators

zkd_backup_location: ""
zkd_backup_options: --keep-for 30d
zkd_backup_environment: {}

zkd_restore_host: "{{ groups.zkd | first }}"
zkd_restore_point: []
zkd_restore_options: []
zkd_recover_options: []
zkd_confirmed: false
