# A warning, such as a slow disk, is shown but fails no run: the playbooks cannot mend it, and it may last.
- name: Check the ensemble
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode
  vars:
    zkd_is_working: "{{ zkd_status.output | zkd.ensemble.is_working(zkd_current_hosts | map(attribute='id')) }}"
  block:
    - name: Wait until all members serve
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['status'] + zkd_connection }}"
        read_only: true
      register: zkd_status
      until: zkd_is_working
      retries: "{{ zkd_wait_seconds }}"
      delay: 1
      # The exit status also reports warnings.
      failed_when: false

    - name: Show the ensemble's health
      ansible.builtin.debug:
        msg: "{{ zkd_status.output.verdict.text | default(zkd_status.msg) }}"
      failed_when: not zkd_is_working
