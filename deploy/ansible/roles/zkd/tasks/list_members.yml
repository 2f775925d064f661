# Sets zkd_listing. Without a leader, its output may be only an error.
- name: List the members
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['member', 'list'] + zkd_connection }}"
    read_only: true
  delegate_to: localhost
  become: false
  run_once: true
  register: zkd_listing
  failed_when: zkd_listing.output | default({}) | length == 0
