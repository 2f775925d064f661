- name: Require a backup
  ansible.builtin.fail:
    msg: Set zkd_restore_from to the location of the backups, and zkd_restore_host, if at all, to a host of the group zkd.
  when: zkd_restore_from is undefined or zkd_restore_host not in groups.zkd
  run_once: true

- name: Require every member
  ansible.builtin.fail:
    msg: Every host must answer and be set up by site.yml. That is not so for {{ (zkd_silent_hosts + zkd_bare_hosts) | join(', ') }}.
  vars:
    zkd_bare_hosts: "{{ zkd_current_hosts | selectattr('state') | rejectattr('state.is_configured') | map(attribute='name') }}"
  when: (zkd_silent_hosts + zkd_bare_hosts) | length > 0
  run_once: true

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

- name: Mark the restore as unfinished
  ansible.builtin.import_tasks: mark_unfinished.yml
  vars:
    zkd_playbook: restore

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
