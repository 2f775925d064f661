# Shows zkd_consequences, and goes on only with the operator's consent.
- name: Show what would be lost
  ansible.builtin.debug:
    msg: "{{ zkd_consequences }}"
  run_once: true
  changed_when: ansible_check_mode

- name: End the check
  ansible.builtin.meta: end_play
  when: ansible_check_mode

- name: Ask for confirmation
  ansible.builtin.pause:
    prompt: Type yes to {{ zkd_question | default('stop ' ~ groups.zkd | join(', ') ~ ' and replace their database') }}
  register: zkd_answer
  when: not zkd_confirmed | bool

- name: Refuse to go on without confirmation
  ansible.builtin.fail:
    msg: Not confirmed, so no server was changed. Without a terminal, add -e zkd_confirmed=true.
  run_once: true
  when:
    - not zkd_confirmed | bool
    - zkd_answer.user_input | default('') != 'yes'
