# Makes the ensemble match the inventory.
- name: Inspect the hosts
  hosts: zkd:zkd_retired
  gather_facts: false
  # No any_errors_fatal here: it would end the run at a host that does not answer.
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: inspect

- name: Mend the ensemble
  hosts: zkd_present
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Make sure that no data are at stake
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: begin

    - name: Prepare the control host
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: prepare

    - name: Mend the ensemble
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: mend

- name: Update one member at a time, the leader last
  hosts: zkd_draining:zkd_followers:zkd_leader
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the member
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: update

- name: Stop former members
  hosts: zkd_leaving
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Stop former members
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: retire

- name: Finish
  hosts: zkd_present
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Configure backups, and check the result
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: finish
