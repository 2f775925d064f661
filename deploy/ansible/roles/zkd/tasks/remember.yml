- name: Remember that the ensemble exists
  delegate_to: localhost
  become: false
  run_once: true
  block:
    - name: Create the directory
      ansible.builtin.file:
        path: "{{ zkd_directory }}"
        state: directory
        mode: "0700"
      when: zkd_directory is not directory

    - name: Write the reminder
      ansible.builtin.copy:
        content: "Because of this file, site.yml asks before it creates an empty ensemble.\n"
        dest: "{{ zkd_existence_file }}"
        mode: "0644"
