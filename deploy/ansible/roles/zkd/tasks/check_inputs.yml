# Refuses what the inventory and the command line alone show to be wrong.
- name: Check the inventory
  any_errors_fatal: true
  block:
    - name: Refuse to see only some hosts
      ansible.builtin.fail:
        msg: Run without --limit. The playbooks must see all members to keep a quorum, and they change only those that need it.
      when: ansible_limit is defined

    - name: Refuse unknown variables
      ansible.builtin.fail:
        msg: "{{ zkd_unknown | join(' ') }} Nothing was changed."
      vars:
        zkd_unknown: >-
          {{ query('ansible.builtin.varnames', '^zkd_') | zkd.ensemble.unknown_variables(
               (lookup('ansible.builtin.file', role_path ~ '/defaults/main.yml') | from_yaml | list) + ['zkd_id', 'zkd_package', 'zkd_restore_from'],
               (lookup('ansible.builtin.file', role_path ~ '/vars/main.yml') | from_yaml | list) + ['zkd_unknown']) }}
      when:
        # If another of these playbooks has run in this process, it has made the check, and has left variables of its own.
        - zkd_host is undefined
        - zkd_unknown | length > 0

    - name: Require an ID and a package
      ansible.builtin.fail:
        msg: "{{ inventory_hostname }} needs a whole number as zkd_id, and unless it is retired, zkd_package."
      when: zkd_id | default('') | string is not match('[0-9]+$') or (zkd_package is undefined and 'zkd_retired' not in group_names)

    - name: Refuse values that the playbooks cannot work with
      ansible.builtin.fail:
        msg: "{{ zkd_problems | join(' ') }} Nothing was changed."
      vars:
        zkd_typed:
          zkd_settings: "{{ zkd_settings }}"
          zkd_own_certificates: "{{ zkd_own_certificates }}"
          zkd_backup_location: "{{ zkd_backup_location }}"
          zkd_backup_options: "{{ zkd_backup_options }}"
          zkd_backup_environment: "{{ zkd_backup_environment }}"
          zkd_restore_point: "{{ zkd_restore_point }}"
          zkd_restore_options: "{{ zkd_restore_options }}"
          zkd_recover_options: "{{ zkd_recover_options }}"
        zkd_problems: "{{ zkd_typed | zkd.ensemble.type_problems or zkd_settings | zkd.ensemble.setting_problems(zkd_fixed_settings | list) }}"
      when: zkd_problems | length > 0
