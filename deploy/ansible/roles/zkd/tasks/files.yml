- name: Write zoo.cfg and the certificates
  zkd.ensemble.server_files:
    id: "{{ zkd_host.id }}"
    settings: "{{ lookup('ansible.builtin.template', 'zoo.cfg.j2') }}"
    membership: "{{ lookup('ansible.builtin.template', 'membership.j2').split() }}"
    server_pem: "{{ lookup('ansible.builtin.file', zkd_server_pem, errors=zkd_missing_files) or '' }}"
    ca_pem: "{{ lookup('ansible.builtin.file', zkd_ca_pem, errors=zkd_missing_files) or '' }}"
    client_cas_pem: "{{ lookup('ansible.builtin.file', zkd_client_cas_pem, errors=zkd_missing_files) or '' }}"
  become: true
  register: zkd_files_written
  # In check mode, the renewed files do not exist yet.
  changed_when: >-
    zkd_files_written is changed
    or ansible_check_mode and zkd_host.id in zkd_renewal.output.servers | default([]) | map(attribute='id')
