- name: Refuse to go on after an interruption
  ansible.builtin.fail:
    msg: >-
      {{ zkd_playbook }}.yml was interrupted, so the members may have different databases. Run {{ zkd_playbook }}.yml again.
      If you have finished its job by hand, delete {{ zkd_unfinished_file }} on
      {{ zkd_hosts | zkd.ensemble.unfinished(zkd_playbook) | join(', ') }}. Nothing was changed.
  run_once: true
