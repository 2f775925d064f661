- name: Run the backup service
  become: true
  when: zkd_backup_location | length > 0
  block:
    - name: Compare the settings of the backup
      ansible.builtin.template: &backup_settings
        src: zkd-backup.j2
        dest: /etc/default/zkd-backup
        mode: "0600"
      check_mode: true
      no_log: true
      register: zkd_backup_file

    # Before the file is written. Otherwise an interrupted run would leave the service running with its old settings.
    - name: Stop the backup for its new settings
      ansible.builtin.systemd_service:
        name: zkd-backup
        state: stopped
      when:
        - zkd_backup_file is changed
        - not ansible_check_mode

    - name: Write the settings of the backup # noqa: no-handler
      ansible.builtin.template: *backup_settings
      no_log: true
      when: zkd_backup_file is changed

    - name: Start the backup
      ansible.builtin.systemd_service:
        name: zkd-backup
        state: started
        enabled: true
      when: zkd_host.state.is_configured or not ansible_check_mode

- name: Stop a backup that the inventory no longer has
  ansible.builtin.systemd_service:
    name: zkd-backup
    state: stopped
    enabled: false
  become: true
  when:
    - zkd_backup_location | length == 0
    - zkd_host.state.has_managed_backup
