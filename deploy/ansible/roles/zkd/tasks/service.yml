# Brings the service into zkd_service_state. In check mode, its unit may not be installed yet.
- name: Make the service {{ zkd_service_state }}
  ansible.builtin.systemd_service:
    name: zkd
    state: "{{ zkd_service_state }}"
    enabled: "{{ true if zkd_service_state != 'stopped' else omit }}"
  become: true
  when: zkd_host.state.is_configured or not ansible_check_mode
