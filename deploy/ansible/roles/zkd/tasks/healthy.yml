- name: Wait until the ensemble is healthy
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['status', '--only-members', '--wait', zkd_wait_seconds ~ 's'] + zkd_connection }}"
    read_only: true
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode
