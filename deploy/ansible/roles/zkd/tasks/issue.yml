- name: Issue certificates for new servers
  zkd.ensemble.run:
    executable: "{{ zkd_executable }}"
    argv: [cert, server, "{{ zkd_host.id }}={{ zkd_address }}", --offline, --dir, "{{ zkd_directory }}"]
  delegate_to: localhost
  become: false
  # All write to one directory.
  throttle: 1
  register: zkd_issued
  failed_when: false
  when:
    - not zkd_own_certificates
    - zkd_has_directory
    # In check mode, an expired certificate is still there, and the command would refuse it.
    - zkd_host.id not in zkd_renewal.output.servers | default([]) | map(attribute='id')

- name: Refuse a host that the certificate directory does not accept
  ansible.builtin.fail:
    msg: >-
      The certificate directory cannot have {{ zkd_address }} as server {{ zkd_host.id }}: {{ zkd_issued.msg }}.
      If the inventory is out of date, use the current one. A new host needs a zkd_id that is not in use.
      For a former member to return, first move its directory out of {{ zkd_directory }}.
  when: zkd_issued.output is defined and (zkd_issued.output | length == 0 or zkd_issued.output.error | default(none) is not none)
