# First, so that two services never write to one location.
- name: Stop a backup that the inventory no longer has
  ansible.builtin.systemd_service:
    name: zkd-backup
    state: stopped
    enabled: false
  become: true
  when:
    - zkd_backup_location | length == 0
    - zkd_host.state.has_managed_backup

- name: Run the backup service
  become: true
  when: zkd_backup_location | length > 0
  block:
    - name: Prepare the directory of the backup
      zkd.ensemble.backup_directory:
        path: "{{ zkd_backup_location }}"
      register: zkd_backup_directory
      when: zkd_backup_location is abs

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

    - name: Inspect the backup
      zkd.ensemble.backup_info: &backup
        location: "{{ zkd_backup_location }}"
        variables: "{{ zkd_backup_environment | to_json }}"
      register: zkd_backup_before

    # After a failure, systemd would wait before it tries again, and the old message would decide this run.
    - name: Start the backup
      ansible.builtin.systemd_service:
        name: zkd-backup
        state: "{{ 'started' if zkd_backup_before.is_running else 'restarted' }}"
        enabled: true
      when: zkd_host.state.is_configured or not ansible_check_mode

    # Without writes, the service takes up to a minute to confirm that the location is complete.
    - name: Wait until the backup has copied the data
      zkd.ensemble.backup_info: *backup
      register: zkd_backup
      until: zkd_backup.has_copied or not zkd_backup.is_running
      retries: "{{ zkd_wait_seconds }}"
      delay: 1
      ignore_errors: true
      when:
        - not ansible_check_mode
        - not zkd_backup_before.has_copied

    - name: Report a backup that does not work
      ansible.builtin.fail:
        msg: >-
          The backup service on {{ inventory_hostname }} {{ 'has not completed a copy' if zkd_backup.is_running else 'has failed' }}:
          {{ zkd_backup.log }}
          {{ '(The directory was missing. Mount its volume, or create it.)' if zkd_backup_directory.is_missing | default(false) else '' }}
      when: not zkd_backup.has_copied | default(true)
