# Gives the database of zkd_source to all other members by way of the control host, and only then starts any of them.
- name: Copy the database
  # The login user owns the directories, so that Ansible streams the archive and does not hold it in memory.
  # Their names are fixed, so that the next run deletes what an interrupted one has left.
  become: false
  block:
    - name: Create a private directory on the host
      ansible.builtin.file:
        path: ~/.zkd-database
        state: directory
        mode: "0700"
      register: zkd_transfer

    - name: Create a private directory on the control host
      ansible.builtin.file:
        path: "{{ inventory_dir }}/.zkd-database-{{ zkd_source }}"
        state: directory
        mode: "0700"
      delegate_to: localhost
      run_once: true
      register: zkd_relay

    - name: Write the archive
      ansible.builtin.shell:
        cmd: umask 022 && zkd recover --config {{ zkd_config }} --send >{{ zkd_transfer.path | quote }}/database.tar
      become: true
      changed_when: true
      when: inventory_hostname == zkd_source

    - name: Download the archive
      ansible.builtin.fetch:
        src: "{{ zkd_transfer.path }}/database.tar"
        dest: "{{ zkd_relay.path }}/"
        flat: true
      when: inventory_hostname == zkd_source

    - name: Upload the archive
      ansible.builtin.copy:
        src: "{{ zkd_relay.path }}/database.tar"
        dest: "{{ zkd_transfer.path }}/"
        mode: "0600"
      diff: false
      when: inventory_hostname != zkd_source

    - name: Install the database
      ansible.builtin.shell:
        cmd: >-
          zkd recover --config {{ zkd_config }} --receive {{ zkd_host.id }} --json {{ zkd_receive_options | join(' ') }}
          <{{ zkd_transfer.path | quote }}/database.tar
      become: true
      register: zkd_received
      changed_when: zkd_received.rc == 0 and (zkd_received.stdout | from_json).changed
      when: inventory_hostname != zkd_source

  always:
    - name: Delete the archive on the host
      ansible.builtin.file:
        path: "{{ zkd_transfer.path }}"
        state: absent
      when: zkd_transfer.path is defined

    - name: Delete the archive on the control host
      ansible.builtin.file:
        path: "{{ zkd_relay.path }}"
        state: absent
      delegate_to: localhost
      run_once: true
      when: zkd_relay.path is defined

- name: Let site.yml start the servers again
  ansible.builtin.file:
    path: "{{ zkd_unfinished_file }}"
    state: absent
  become: true

- name: Start the servers
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: started

- name: Check the ensemble
  ansible.builtin.import_tasks: healthy.yml
