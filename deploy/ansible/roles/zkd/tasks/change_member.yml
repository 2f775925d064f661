- name: Move the clients of the member that leaves
  ansible.builtin.include_tasks: drain.yml
  vars:
    zkd_drained_id: "{{ zkd_change.drain }}"
  when: zkd_change.drain is not none

- name: Run zkd member {{ zkd_change.argv | join(' ') }}
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['member'] + zkd_change.argv + zkd_connection }}"
  delegate_to: localhost
  become: false
