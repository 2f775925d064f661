# The data and the keys stay on the host.
- name: Stop and disable the services of a former member
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: stopped
    enabled: false
  become: true
  loop: [zkd-backup, zkd]
  when:
    - zkd_host.state.is_configured
    - zkd_plan is defined
    - ansible_check_mode or zkd_host.id not in zkd_members
  vars:
    zkd_plan: "{{ hostvars[groups.zkd_present | first].zkd_plan }}"
    zkd_members: "{{ hostvars[groups.zkd_present | first].zkd_listing.output.members | map(attribute='id') }}"
