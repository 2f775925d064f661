# `zkd status --wait` would also wait for what a rolling change causes itself, such as settings that differ between members.
- name: Wait until the server serves
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['member', 'list'] + zkd_connection }}"
    read_only: true
  delegate_to: localhost
  become: false
  register: zkd_return
  until: zkd_return.output | zkd.ensemble.is_serving(zkd_host.id)
  retries: "{{ zkd_wait_seconds }}"
  delay: 1
  when: not ansible_check_mode
  ignore_errors: true

- name: End the run at a server that does not serve
  ansible.builtin.fail:
    msg: Server {{ zkd_host.id }} has not come back, so no other member is changed. `journalctl -u zkd` on {{ inventory_hostname }} tells why.
  when: zkd_return is failed
