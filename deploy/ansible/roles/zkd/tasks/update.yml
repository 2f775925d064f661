# Updates one member that serves. Each decision follows from what the host and the server report, so a run can resume anywhere.
- name: Upgrade the member
  ansible.builtin.include_tasks: restart.yml
  vars:
    zkd_cause: package
  when: zkd_package_is_outdated or zkd_host.state.runs_replaced_binary

- name: Write the files
  ansible.builtin.import_tasks: files.yml

- name: Apply the files
  block:
    - name: Reload the settings
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['reload', '--member', zkd_host.id | string] + zkd_connection }}"
      delegate_to: localhost
      become: false
      register: zkd_reload

    # Also if this run has changed none: an interrupted one may have.
    - name: Check the certificates
      ansible.builtin.import_tasks: accepted.yml
      when: not ansible_check_mode

    - name: Restart the member for its new settings
      when: zkd_reload.output.members | map(attribute='needs_restart') | flatten | length > 0
      block:
        - name: Restart the member
          ansible.builtin.include_tasks: restart.yml
          vars:
            zkd_cause: settings

        # The other members vouch that it serves, even if its new settings lock the control host out.
        - name: Check that the control host can still manage the member
          zkd.ensemble.run:
            executable: "{{ zkd_executable }}"
            argv: "{{ ['reload', '--member', zkd_host.id | string] + zkd_connection }}"
          delegate_to: localhost
          become: false
          check_mode: true
          changed_when: false

  rescue:
    - name: Undo the change, and stop at this member
      ansible.builtin.include_tasks: roll_back.yml

- name: Name the settings that would change
  ansible.builtin.debug:
    msg: "{{ zkd_files_written.settings | join(', ') }} would change. The member restarts unless a reload applies them."
  when:
    - ansible_check_mode
    - zkd_files_written.settings | length > 0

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
