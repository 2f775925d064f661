# Rebuilds an ensemble that has lost a majority of its disks from a surviving member.
- name: Inspect the hosts
  hosts: zkd:zkd_retired
  gather_facts: false
  # No any_errors_fatal here: it would end the run at a host that does not answer.
  tasks:
    - name: Inspect the hosts
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: inspect

- name: Recover the ensemble
  hosts: zkd_present
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Recover the ensemble
      ansible.builtin.import_role:
        name: zkd.ensemble.zkd
        tasks_from: recover
