# Makes sure that the control host has the package and the certificates, before any server is touched.
- name: Prepare the control host
  delegate_to: localhost
  become: false
  block:
    - name: Read the package
      ansible.builtin.stat:
        path: "{{ zkd_package }}"
        checksum_algorithm: sha256
        follow: true
      register: zkd_package_file
      failed_when: not zkd_package_file.stat.exists
      run_once: true

    - name: Maintain the certificate directory
      ansible.builtin.include_tasks: certificates.yml
      when: not zkd_own_certificates

    - name: Check that the certificates exist
      ansible.builtin.assert:
        quiet: true
        that: zkd_missing | length == 0
        fail_msg: The control host lacks {{ zkd_missing | join(', ') }}.
      vars:
        zkd_missing: "{{ [zkd_server_pem, zkd_ca_pem, zkd_client_cas_pem, zkd_superuser_pem] | reject('file') | unique }}"
      when: zkd_missing_files == 'strict'
