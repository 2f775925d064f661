# Brings the service into zkd_service_state. In check mode, its unit may not be installed yet.
# A stopped server is disabled too, so that a reboot cannot start it in the middle of a restore.
- name: Make the service {{ zkd_service_state }}
  ansible.builtin.systemd_service:
    name: zkd
    state: "{{ zkd_service_state }}"
    enabled: "{{ zkd_service_state != 'stopped' }}"
  become: true
  when: zkd_host.state.is_configured or not ansible_check_mode
