# Makes sure that the control host has the package, valid settings and usable certificates, before any server is touched.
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

    - name: Check the settings
      zkd.ensemble.settings_info:
        executable: "{{ zkd_executable }}"
        settings: "{{ zkd_used_settings | items2dict | combine(zkd_settings) | zkd.ensemble.setting_lines }}"
      vars:
        # This key is only for a rollback to Apache, and the operator can do nothing about its warning.
        zkd_used_settings: "{{ zkd_base_settings | dict2items | rejectattr('key', 'eq', 'serverCnxnFactory') }}"
      when: zkd_settings | length > 0

    # Before a renewal, which would make an old copy of the directory look current.
    - name: Check the certificates
      ansible.builtin.fail:
        msg: "{{ zkd_problem }} Nothing was changed."
      vars:
        zkd_problem: "{{ zkd_host | zkd.ensemble.certificate_problem(zkd_hosts, zkd_pem_files, zkd_own_certificates) }}"
      when:
        - zkd_own_certificates or zkd_has_directory
        - zkd_problem | length > 0

    - name: Maintain the certificate directory
      ansible.builtin.include_tasks: certificates.yml
      when: not zkd_own_certificates
