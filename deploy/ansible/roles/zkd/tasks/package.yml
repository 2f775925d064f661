# The package restarts a running server, so a member that serves must be drained first.
- name: Install the package
  become: true
  when: zkd_package_is_outdated
  block:
    - name: Create the directories
      ansible.builtin.file:
        path: "{{ item }}"
        state: directory
        mode: "0755"
      loop: [/var/cache/zkd, /etc/zookeeper/conf]

    - name: Keep the package from starting a standalone server
      ansible.builtin.copy:
        content: ""
        dest: "{{ zkd_config }}"
        force: false
        mode: "0600"
      when: not zkd_host.state.is_configured

    - name: Upload the package
      ansible.builtin.copy:
        src: "{{ zkd_package }}"
        dest: /var/cache/zkd/new.deb
        mode: "0644"
      diff: false

    # The module apt would skip another build of the same version.
    - name: Run dpkg
      ansible.builtin.shell:
        cmd: dpkg --force-confold --install new.deb && mv new.deb installed.deb
        chdir: "{{ '/' if ansible_check_mode else '/var/cache/zkd' }}"
      changed_when: true
      register: zkd_dpkg

    - name: Remember the installation
      ansible.builtin.set_fact:
        zkd_host: "{{ zkd_host | combine({'state': zkd_installed}, recursive=true) }}"
      vars:
        zkd_installed:
          package_checksum: "{{ zkd_package_file.stat.checksum }}"
