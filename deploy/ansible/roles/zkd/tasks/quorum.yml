# Gets a leader elected, in a new ensemble or in one whose members are stopped.
- name: Create the ensemble
  ansible.builtin.include_tasks: set_up.yml
  when: zkd_is_new_ensemble

# With the files that they have: until a leader accepts its certificate, nothing shows that the control host has the right ones.
- name: Start the stopped members
  ansible.builtin.import_tasks: service.yml
  vars:
    zkd_service_state: started
  when:
    - zkd_host.state.epoch > 0
    - not zkd_host.state.is_running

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
          `zkd status` tells why. If a majority of the disks is lost for good, run recover.yml.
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
