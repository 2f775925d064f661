# hand_out.yml removes the file once all members have the same database.
- name: Keep site.yml from starting the servers
  ansible.builtin.copy:
    content: "{{ zkd_playbook }}\n"
    dest: "{{ zkd_unfinished_file }}"
    mode: "0644"
  become: true
