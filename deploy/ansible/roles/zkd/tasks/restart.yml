- name: Drain the member
  ansible.builtin.import_tasks: drain.yml
  vars:
    zkd_drained_id: "{{ zkd_host.id }}"

- name: Note that the server gets stopped
  ansible.builtin.set_fact:
    zkd_restarted_for: "{{ zkd_cause }}"

- name: Install the package
  ansible.builtin.import_tasks: package.yml

# The package restarts the server, unless the host's policy-rc.d forbids that.
- name: Find out whether the server runs the new binary # noqa: no-handler
  zkd.ensemble.host_info:
  become: true
  register: zkd_upgraded
  when: zkd_dpkg is changed

- name: Restart the server
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: restarted
  when: zkd_dpkg is not changed or zkd_upgraded.state.runs_replaced_binary

- name: Wait for the member
  ansible.builtin.import_tasks: wait.yml
