# A backup can have writes that no survivor has. If it does, or if zkd_source can read it, the recovery uses it.
- name: Refuse to choose among several backups
  ansible.builtin.fail:
    msg: >-
      The inventory has several backups. Name the newest with -e '{"zkd_recover_options": ["--backup", "LOCATION"]}'.
  when: zkd_backup_hosts | map(attribute='backup_location') | unique | length > 1
  run_once: true

# The location may be a directory that only the backup's own host has.
- name: Choose the survivor that reads the backup
  ansible.builtin.set_fact:
    zkd_backup_owner: "{{ zkd_backup_hosts[0].name }}"
    zkd_backup_reader: >-
      {{ zkd_backup_hosts | rejectattr('is_retired') | selectattr('state.epoch') | map(attribute='name') | first | default(zkd_source) }}

- name: Read the backup
  when: inventory_hostname == zkd_backup_reader
  block:
    - name: Read the backup
      zkd.ensemble.run:
        argv: "{{ ['recover', '--config', zkd_config, '--backup', zkd_backup_hosts[0].backup_location] + zkd_recover_options }}"
        variables: "{{ hostvars[zkd_backup_owner].zkd_backup_environment | default(zkd_backup_environment) | to_json }}"
      become: true
      check_mode: true
      changed_when: false
      register: zkd_with_backup
      failed_when: false

    - name: Refuse to drop what the backup may have
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} cannot use the backup in {{ zkd_backup_hosts[0].backup_location }}: {{ zkd_with_backup.msg }}.
          Make it readable there, or to recover from the survivors alone, add -e zkd_backup_location=''.
      when: zkd_with_backup.output.last_zxid is undefined

- name: Use the backup
  ansible.builtin.set_fact:
    zkd_source: "{{ zkd_backup_reader }}"
    zkd_survivor: "{{ zkd_with_backup if inventory_hostname == zkd_backup_reader else zkd_survivor }}"
    zkd_backup_argv: [--backup, "{{ zkd_backup_hosts[0].backup_location }}"]
  when: >-
    zkd_backup_reader == zkd_source
    or hostvars[zkd_backup_reader].zkd_with_backup.output.last_zxid | int(base=16) > hostvars[zkd_source].zkd_rank[1]
