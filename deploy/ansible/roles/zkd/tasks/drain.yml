# The drain refuses unless the other members keep a quorum. Just after a restart, they may need a moment to prove that.
- name: Drain a member
  delegate_to: localhost
  become: false
  # In check mode, the members that a real run would have mended are still down.
  when: not (ansible_check_mode and (zkd_plan.down + zkd_plan.changes) | length > 0)
  block:
    - name: Drain server {{ zkd_drained_id }}
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['member', 'drain', zkd_drained_id | string] + zkd_connection }}"
      register: zkd_drain
      until: zkd_drain is succeeded
      retries: 3
      delay: 2

  rescue:
    - name: End the drain
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['member', 'resume', zkd_drained_id | string] + zkd_connection }}"

    - name: Leave the member running
      ansible.builtin.fail:
        msg: "Server {{ zkd_drained_id }} was not stopped: {{ zkd_drain.msg }}"
