- name: Maintain the certificate directory
  delegate_to: localhost
  become: false
  run_once: true
  vars:
    zkd_addresses: "{{ zkd_current_hosts | map(attribute='address') }}"
  block:
    - name: Refuse to create a second CA
      ansible.builtin.fail:
        msg: >-
          {{ zkd_directory }} has no CA, but the hosts have data or certificates. Put the directory back, or set zkd_directory.
          Nothing was changed.
      when:
        - not zkd_has_directory
        - not zkd_is_new_ensemble or zkd_hosts | selectattr('state.has_certificate') | length > 0

    - name: Create the CAs and the certificates
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['init', '--output', zkd_directory] + zkd_current_hosts | map(attribute='id') | zip(zkd_addresses) | map('join', '=') }}"
      when: not zkd_has_directory

    # Applications' certificates are left alone: `zkd cert list` would stop warning about copies that nobody has replaced.
    - name: Renew the certificates that expire soon
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['cert', 'renew', '--dir', zkd_directory] + zkd_expiring }}"
      vars:
        zkd_files: "{{ [zkd_directory] | product(zkd_addresses, ['server.pem']) | map('join', '/') }}"
        zkd_expiring: "{{ dict(zkd_addresses | zip(zkd_files), admin=zkd_superuser_pem) | zkd.ensemble.expiring(zkd_renew_days | int) }}"
      when: zkd_expiring | length > 0
      register: zkd_renewal
