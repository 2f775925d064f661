# Installs and starts a server that does not serve.
- name: Install the package
  ansible.builtin.import_tasks: package.yml

- name: Write the files
  ansible.builtin.import_tasks: files.yml

- name: Start the server
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: restarted
