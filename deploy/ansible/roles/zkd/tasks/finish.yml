- name: Configure the backup
  ansible.builtin.import_tasks: backup.yml

- name: Stop renewing the certificates of former members
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: [cert, forget, "{{ item }}", --dir, "{{ zkd_directory }}"]
  delegate_to: localhost
  become: false
  run_once: true
  loop: "{{ zkd_hosts | selectattr('is_retired') | map(attribute='address') }}"
  when:
    - not zkd_own_certificates
    - zkd_silent_hosts | length == 0
    - zkd_has_leader

- name: Report the hosts that were skipped
  ansible.builtin.fail:
    msg: No answer from {{ zkd_silent_hosts | join(', ') }}. Only the other hosts match the inventory.
  run_once: true
  when: zkd_silent_hosts | length > 0

- name: Check the ensemble
  ansible.builtin.import_tasks: healthy.yml

# A service that has worked since its start can still be failing now.
- name: Check that the backup keeps up
  ansible.builtin.include_tasks: overdue.yml
  when:
    - zkd_backup_location | length > 0
    - zkd_status.output.backup.is_overdue | default(false)
