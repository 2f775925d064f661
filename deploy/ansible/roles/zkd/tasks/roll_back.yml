# Ends the run at a member that cannot work with its new files, and leaves it as it was.
- name: Keep the reason
  ansible.builtin.set_fact:
    zkd_failure: "{{ ansible_failed_result.msg }}"

- name: Go back to the previous files
  when:
    - not ansible_check_mode
    - zkd_files_written.replaced | length > 0
  block:
    - name: Put the previous files back
      ansible.builtin.command:
        argv: [mv, "{{ item }}.previous", "{{ item }}"]
      become: true
      changed_when: true
      loop: "{{ zkd_files_written.replaced }}"

    # On the host, because the new settings may lock the control host out. The reason above matters more than a failure here.
    - name: Undo what the reload has applied
      ansible.builtin.systemd_service:
        name: zkd
        state: reloaded
      become: true
      failed_when: false
      when: zkd_restarted_for | default('') != 'settings'

    - name: Restart the server with its previous files
      when: zkd_restarted_for | default('') == 'settings'
      block:
        - name: Read why the server has failed
          ansible.builtin.command: journalctl --unit zkd --identifier zkd --output cat --lines 3
          become: true
          changed_when: false
          register: zkd_log

        - name: Restart the server
          ansible.builtin.import_tasks: service.yml
          vars:
            zkd_service_state: restarted

        - name: Wait for the member
          ansible.builtin.import_tasks: wait.yml

    - name: Stop at this member
      ansible.builtin.fail:
        msg: >-
          Server {{ zkd_host.id }} keeps its previous settings and certificates, and no further member is changed.
          The reason: {{ zkd_failure }} {{ zkd_log.stdout | default('') }}

- name: Stop at this member
  ansible.builtin.fail:
    msg: "{{ zkd_failure }}"
