- name: Require every member, and a survivor
  ansible.builtin.assert:
    quiet: true
    that:
      - zkd_silent_hosts | length == 0
      - not zkd_is_new_ensemble
    fail_msg: Every host must answer, and one must have data. If none has, run site.yml and then restore.yml.
  run_once: true

- name: Refuse to choose among half-restored members
  ansible.builtin.include_tasks: unfinished.yml
  vars:
    zkd_playbook: restore
  when: zkd_hosts | zkd.ensemble.unfinished('restore') | length > 0

- name: Prepare the control host
  ansible.builtin.import_tasks: prepare.yml

- name: List the members
  ansible.builtin.import_tasks: list_members.yml

- name: Refuse to recover an ensemble that needs no recovery
  ansible.builtin.fail:
    msg: The ensemble has a leader. Run site.yml, which loses nothing.
  when: zkd_has_leader or zkd_hosts | selectattr('state') | selectattr('state.is_ready') | length > 0
  run_once: true

- name: Read the survivors' databases
  zkd.ensemble.run:
    argv: "{{ ['recover', '--config', zkd_config] + zkd_recover_options }}"
    variables: "{{ zkd_backup_environment | to_json }}"
  become: true
  check_mode: true
  changed_when: false
  register: zkd_survivor
  when: zkd_host.state.epoch > 0

- name: Rank the survivor
  ansible.builtin.set_fact:
    zkd_rank: ["{{ zkd_host.state.epoch }}", "{{ zkd_survivor.output.last_zxid | default('0') | int(base=16) }}", "{{ inventory_hostname }}"]

- name: Choose the survivor with the highest epoch and transaction
  ansible.builtin.set_fact:
    zkd_source: "{{ ansible_play_hosts | map('extract', hostvars, 'zkd_rank') | max | last }}"

- name: Compare the survivor with the backup
  ansible.builtin.include_tasks: recover_backup.yml
  vars:
    zkd_backup_hosts: "{{ zkd_hosts | selectattr('backup_location') }}"
  when:
    - zkd_backup_hosts | length > 0
    - zkd_recover_options | select('match', '--backup(=|$)') | length == 0

- name: Require the members of the survivor
  ansible.builtin.assert:
    quiet: true
    that: zkd_known | sort == zkd_listed | sort
    fail_msg: The group zkd must have the ensemble's members, {{ zkd_known | join(', ') }}. Replace members after the recovery.
  vars:
    zkd_known: "{{ zkd_survivor.output.entries | map('regex_replace', '^server[.]|:.*', '') }}"
    zkd_listed: "{{ zkd_current_hosts | map(attribute='id') | zip(zkd_current_hosts | map(attribute='address')) | map('join', '=') }}"
  when: inventory_hostname == zkd_source

- name: Issue certificates
  ansible.builtin.import_tasks: issue.yml

- name: Ask the operator
  ansible.builtin.import_tasks: confirm.yml
  vars:
    zkd_consequences: >-
      {{ ['All members get the database that ' ~ zkd_source ~ ' recovers.'] + hostvars[zkd_source].zkd_survivor.output.message.splitlines() }}

- name: Stop the servers
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: stopped
  when: zkd_host.state.is_configured or zkd_host.state.is_running

- name: Set up the replacement hosts
  when: zkd_host.state.epoch == 0
  block:
    - name: Install the package
      ansible.builtin.import_tasks: package.yml

    - name: Write the files
      ansible.builtin.import_tasks: files.yml

- name: Mark the recovery as unfinished
  ansible.builtin.import_tasks: mark_unfinished.yml
  vars:
    zkd_playbook: recover

- name: Recover the survivor
  zkd.ensemble.run:
    argv: "{{ ['recover', '--config', zkd_config, '--yes'] + zkd_recover_options + zkd_backup_argv | default([]) }}"
    variables: "{{ hostvars[zkd_backup_owner | default(inventory_hostname)].zkd_backup_environment | default(zkd_backup_environment) | to_json }}"
  become: true
  when: inventory_hostname == zkd_source

# Without --yes, a member refuses a database that is older than its own.
- name: Recover the other members
  ansible.builtin.import_tasks: hand_out.yml
  vars:
    zkd_receive_options: "{{ zkd_recover_options | intersect(['--old-protections']) }}"
