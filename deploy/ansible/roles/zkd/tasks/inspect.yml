# Sets zkd_host and zkd_hosts, as plugins/filter/plan.py describes them.
- name: Check the inventory
  ansible.builtin.import_tasks: check_inputs.yml

- name: Inspect the host
  zkd.ensemble.host_info:
  become: true
  ignore_unreachable: true
  register: zkd_inspection

- name: Describe the host
  ansible.builtin.set_fact:
    zkd_host:
      name: "{{ inventory_hostname }}"
      id: "{{ zkd_id | int }}"
      address: "{{ zkd_address }}"
      is_retired: "{{ 'zkd_retired' in group_names }}"
      backup_location: "{{ zkd_backup_location }}"
      state: "{{ zkd_inspection.state | default({}) }}"

- name: Collect the descriptions
  ansible.builtin.set_fact:
    zkd_hosts: "{{ (groups.zkd + groups.zkd_retired | default([])) | map('extract', hostvars, 'zkd_host') }}"

- name: Refuse hosts that do not match the inventory
  ansible.builtin.fail:
    msg: "{{ zkd_hosts | zkd.ensemble.host_problems | join(' ') }} Nothing was changed."
  when: zkd_hosts | zkd.ensemble.host_problems | length > 0
  run_once: true

- name: Select the hosts that answer
  ansible.builtin.group_by:
    key: "{{ 'zkd_leaving' if zkd_host.is_retired else 'zkd_present' }}"
  when: zkd_host.state | length > 0
  changed_when: false
