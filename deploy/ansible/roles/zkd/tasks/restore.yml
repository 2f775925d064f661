- name: Require every member
  ansible.builtin.assert:
    quiet: true
    that:
      - zkd_restore_from is defined
      - zkd_silent_hosts | length == 0
      - zkd_host.state.is_configured
    fail_msg: A restore needs zkd_restore_from, and every host must answer and be set up by site.yml.

- name: Find the restore point
  zkd.ensemble.run:
    argv: "{{ ['restore', zkd_restore_from, '--config', zkd_config, '--force'] + zkd_restore_options + zkd_restore_point }}"
    variables: "{{ zkd_backup_environment | to_json }}"
  become: true
  delegate_to: "{{ zkd_restore_host }}"
  run_once: true
  check_mode: true
  changed_when: false
  register: zkd_point

- name: Ask the operator
  ansible.builtin.import_tasks: confirm.yml
  vars:
    zkd_consequences: >-
      {{ ['Every write after transaction ' ~ zkd_point.output.last_zxid ~ ' of ' ~ zkd_point.output.time ~ ' is lost.']
         + zkd_point.output.message.splitlines() }}

- name: Stop the servers
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: stopped

# By its zxid, because "the latest state" and "2h ago" have moved since the point was shown.
- name: Restore one member
  zkd.ensemble.run:
    argv: "{{ ['restore', zkd_restore_from, '--config', zkd_config, '--force', '--zxid', zkd_point.output.last_zxid] + zkd_restore_options }}"
    variables: "{{ zkd_backup_environment | to_json }}"
  become: true
  when: inventory_hostname == zkd_restore_host

- name: Restore the other members
  ansible.builtin.import_tasks: hand_out.yml
  vars:
    zkd_source: "{{ zkd_restore_host }}"
    zkd_receive_options: "{{ ['--yes'] + zkd_restore_options | intersect(['--old-protections']) }}"
