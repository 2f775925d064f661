# Updates one member that serves. Each decision follows from what the host and the server report, so a run can resume anywhere.
- name: Upgrade the member
  ansible.builtin.include_tasks: restart.yml
  when: zkd_package_is_outdated or zkd_host.state.runs_replaced_binary

- name: Write the files
  ansible.builtin.import_tasks: files.yml

- name: Apply the settings
  block:
    - name: Reload the settings
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['reload', '--member', zkd_host.id | string] + zkd_connection }}"
      delegate_to: localhost
      become: false
      register: zkd_reload

  rescue:
    - name: Put the previous zoo.cfg back, so that the server can still start
      ansible.builtin.command:
        argv: [mv, "{{ zkd_config }}.previous", "{{ zkd_config }}"]
      become: true
      changed_when: true
      when: zkd_files_written.settings | length > 0

    - name: Stop at this member
      ansible.builtin.fail:
        msg: "Server {{ zkd_host.id }} keeps its previous settings: {{ zkd_reload.msg }}"

- name: Name the settings that would change
  ansible.builtin.debug:
    msg: "{{ zkd_files_written.settings | join(', ') }} would change. The member restarts unless a reload applies them."
  when:
    - ansible_check_mode
    - zkd_files_written.settings | length > 0

- name: Restart the member for its new settings
  ansible.builtin.include_tasks: restart.yml
  when: zkd_reload.output.members | map(attribute='needs_restart') | flatten | length > 0

- name: End a drain that an interrupted run has left
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['member', 'resume', zkd_host.id | string] + zkd_connection }}"
  delegate_to: localhost
  become: false
  when: zkd_host.id in zkd_draining_ids

- name: Enable the service
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: started
  when: not zkd_host.state.is_enabled
