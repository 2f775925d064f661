# A server reads changed certificates by itself, within about a second, and keeps the old ones if it cannot use them.
- name: Get the server's verdict on its certificates
  vars:
    zkd_fault: "{{ zkd_verdict.output | zkd.ensemble.member_fault(zkd_host.id, zkd_server_pem | zkd.ensemble.valid_from) }}"
  block:
    - name: Wait until the server uses its certificate
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['status'] + zkd_connection }}"
        read_only: true
      delegate_to: localhost
      become: false
      register: zkd_verdict
      until: not zkd_fault
      retries: "{{ [zkd_wait_seconds | int, 20] | min }}"
      delay: 1
      failed_when: false

    - name: Refuse certificates that the server cannot use
      ansible.builtin.fail:
        msg: "{{ zkd_fault }}"
      when: zkd_fault | length > 0
