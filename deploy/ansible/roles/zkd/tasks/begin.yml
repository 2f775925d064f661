# What site.yml refuses, or asks about, before it changes anything.
- name: Refuse to start members that may have different databases
  ansible.builtin.include_tasks: unfinished.yml
  loop: [restore, recover]
  loop_control:
    loop_var: zkd_playbook
  when: zkd_hosts | zkd.ensemble.unfinished(zkd_playbook) | length > 0

- name: Ask before an empty ensemble takes the place of a lost one
  ansible.builtin.include_tasks: confirm.yml
  vars:
    zkd_consequences:
      - An ensemble has run with {{ zkd_directory }}, but no host has data now. If their disks are only not mounted, mount them.
      - This run would create an EMPTY ensemble, which clients can use at once. restore.yml can then fill it from a backup.
    zkd_question: create an empty ensemble
  when:
    - zkd_is_new_ensemble
    - zkd_existence_file is file
