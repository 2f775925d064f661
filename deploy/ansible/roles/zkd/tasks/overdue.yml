# A service that has just started may not have reported to the members yet.
- name: Wait for the backup's next report
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['status'] + zkd_connection }}"
    read_only: true
  delegate_to: localhost
  become: false
  register: zkd_report
  until: not zkd_report.output.backup.is_overdue | default(false)
  retries: "{{ [zkd_wait_seconds | int, 30] | min }}"
  delay: 1
  failed_when: false

- name: Report a backup that is overdue
  ansible.builtin.fail:
    msg: "The backup service on {{ inventory_hostname }} is overdue: {{ zkd_backup_before.log }}"
  when: zkd_report.output.backup.is_overdue | default(false)
