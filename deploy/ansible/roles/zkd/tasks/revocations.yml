# A host that has lost its disk has no newer certificate that would show the control host's to be out of date.
- name: List the revocations
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: "{{ ['config', 'list'] + zkd_connection }}"
    read_only: true
  delegate_to: localhost
  become: false
  register: zkd_shared
  # A member that is down fails the command, but the others have the list.
  failed_when: zkd_shared.output.settings is undefined

- name: Refuse a revoked certificate
  ansible.builtin.fail:
    msg: >-
      {{ zkd_server_pem }} is revoked, so it is not installed.
      {{ 'Issue a new certificate.' if zkd_own_certificates else 'The certificate directory is out of date: use its current copy, or run
         `zkd cert renew ' ~ zkd_address ~ '`.' }}
  when: zkd_server_pem | zkd.ensemble.is_revoked(zkd_shared.output.settings)
