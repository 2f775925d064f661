# Brings back the members that are down, and makes the membership match the inventory.
- name: List the members
  ansible.builtin.import_tasks: list_members.yml

- name: Get a quorum
  ansible.builtin.include_tasks: quorum.yml
  when: not zkd_has_leader

- name: End a check that has no ensemble to ask
  ansible.builtin.meta: end_play
  when: ansible_check_mode and not zkd_has_leader

- name: Compare the members with the inventory
  ansible.builtin.set_fact:
    zkd_plan: "{{ zkd_hosts | zkd.ensemble.plan(zkd_listing.output) }}"
  run_once: true

- name: Refuse members that do not match the inventory
  ansible.builtin.fail:
    msg: "{{ zkd_plan.problems | join(' ') }}"
  when: zkd_plan.problems | length > 0
  run_once: true

- name: Remember that the ensemble exists
  ansible.builtin.include_tasks: remember.yml
  when: zkd_existence_file is not file

# After the membership was checked, so that a wrong inventory leaves no trace in the directory.
- name: Issue certificates
  ansible.builtin.import_tasks: issue.yml

- name: Check the revocations
  ansible.builtin.include_tasks: revocations.yml
  when: not zkd_server_pem | zkd.ensemble.is_installed(zkd_host)

- name: Set up the servers that are down or new
  ansible.builtin.include_tasks: set_up.yml
  when: inventory_hostname in zkd_plan.down

- name: Wait for the members that were down
  ansible.builtin.include_tasks: wait.yml
  when:
    - inventory_hostname in zkd_plan.down
    - zkd_host.id in zkd_listing.output.members | map(attribute='id')

- name: Change the membership
  ansible.builtin.include_tasks: change_member.yml
  loop: "{{ zkd_plan.changes }}"
  loop_control:
    loop_var: zkd_change
  when: inventory_hostname == ansible_play_hosts | first

- name: List the members again
  ansible.builtin.include_tasks: list_members.yml
  when: (zkd_plan.down + zkd_plan.changes) | length > 0

# A member that an interrupted run has drained takes no clients, so it must be finished before another is drained.
- name: Put a draining member first, and the leader last
  ansible.builtin.group_by:
    key: "{{ 'zkd_draining' if zkd_host.id in zkd_draining_ids else 'zkd_leader' if zkd_host.id == zkd_listing.output.leader else 'zkd_followers' }}"
  # Keeps the inventory's order, so that the next run gets to an interrupted member before it changes another follower.
  throttle: 1
  when: inventory_hostname not in zkd_plan.down
  changed_when: false
