# Mends a member of an ensemble without a leader. One that runs with the right files may be in an election, and is left alone.
- name: Compare the files
  check_mode: true
  block:
    - name: Compare the files
      ansible.builtin.import_tasks: files.yml

# Before the files are written. Otherwise an interrupted run would leave the server running with its old settings.
- name: Stop the server for its new files
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: stopped
  when: zkd_files_written is changed or zkd_package_is_outdated or not zkd_host.state.is_running

- name: Install the package
  ansible.builtin.import_tasks: package.yml

- name: Write the files
  ansible.builtin.import_tasks: files.yml

- name: Start the server
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: started
