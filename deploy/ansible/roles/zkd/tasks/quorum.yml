# Gets a leader elected, in a new ensemble or in one whose members are down.
- name: Create the ensemble
  when: zkd_is_new_ensemble
  block:
    - name: Issue certificates
      ansible.builtin.import_tasks: issue.yml

    - name: Set up the servers
      ansible.builtin.include_tasks: set_up.yml

# A host without data or without its membership has to wait: only a leader knows who the members are.
- name: Mend the members that are down
  ansible.builtin.include_tasks: revive.yml
  when:
    - zkd_host.state.epoch > 0
    - zkd_host.state.is_configured
    # If one serves, there is a leader that the control host cannot see, and the fault may be in the files that it would install.
    - zkd_current_hosts | selectattr('state') | selectattr('state.is_ready') | length == 0

- name: Wait for a leader
  when: not ansible_check_mode
  delegate_to: localhost
  become: false
  run_once: true
  block:
    - name: Wait for a leader
      zkd.ensemble.run:
        executable: "{{ zkd_executable }}"
        argv: "{{ ['member', 'list'] + zkd_connection }}"
        read_only: true
      register: zkd_election
      until: zkd_election.output.leader | default(none) is not none
      retries: "{{ zkd_wait_seconds }}"
      delay: 1
      ignore_errors: true

    - name: Give up without a leader
      ansible.builtin.fail:
        msg: >-
          The control host sees no leader. {{ zkd_election.output.error | default('', true) }}
          {{ zkd_hosts | zkd.ensemble.no_leader_advice }}
      when: zkd_election is failed

- name: Wait for the servers that were started
  ansible.builtin.include_tasks: wait.yml
  when: zkd_is_new_ensemble

- name: List the members
  ansible.builtin.import_tasks: list_members.yml

- name: Note that the ensemble exists
  ansible.builtin.set_fact:
    zkd_is_new_ensemble: false
  when: zkd_has_leader
