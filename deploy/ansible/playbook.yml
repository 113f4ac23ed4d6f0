---
# Shoal on the hosts of inventory.ini: ansible-playbook -i inventory.ini playbook.yml
# Run again with a newer package it upgrades one node after the other; tasks go on.
# A unit that an administrator has masked or disabled stays so.
- name: Install the agent
  hosts: shoal
  become: true
  serial: 1
  vars:
    # What "make deb" made.
    shoal_package: "{{ lookup('ansible.builtin.fileglob', playbook_dir ~ '/../../bin/package/shoal_*.deb') }}"
    shoal_agent_args: ""
  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ shoal_package }}"
        dest: /var/cache/shoal.deb
        mode: "0644"
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/shoal.deb
    - name: See whether the unit is masked or disabled
      ansible.builtin.systemd:
        name: shoal
      register: shoal_unit
    - name: Note a node whose agent an administrator has turned off
      ansible.builtin.group_by:
        key: shoal_off
      when: shoal_unit.status.UnitFileState in ["masked", "masked-runtime", "disabled"] and shoal_unit.status.ActiveState != "active"
      changed_when: false
    - name: Set the agent's arguments
      ansible.builtin.lineinfile:
        path: /etc/default/shoal
        regexp: "^SHOAL_AGENT_ARGS="
        line: 'SHOAL_AGENT_ARGS="{{ shoal_agent_args }}"'
      notify: Restart the agent
    - name: Run the agent
      ansible.builtin.systemd:
        name: shoal
        state: started
      when: "'shoal_off' not in group_names"
    - name: Use the new arguments
      ansible.builtin.meta: flush_handlers
    - name: See whether the agent is locked
      ansible.builtin.command: shoal info -o json
      register: shoal_info
      changed_when: false
      when: "'shoal_off' not in group_names"
    - name: Stop before another manager is locked
      ansible.builtin.fail:
        msg: "The restart has locked this manager. Run 'shoal unlock' on it, and then this playbook again."
      when: "'shoal_off' not in group_names and (shoal_info.stdout | from_json).locked"
  handlers:
    - name: Restart the agent
      ansible.builtin.systemd:
        name: shoal
        state: restarted
      when: "'shoal_off' not in group_names and not shoal_unit.status.UnitFileState.startswith('masked')"

- name: Make the cluster on the first manager
  hosts: shoal_managers[0]
  become: true
  tasks:
    - name: See whether it is in a cluster
      ansible.builtin.command: shoal info -o json
      register: shoal_info
      changed_when: false
    - name: Make the cluster
      ansible.builtin.command: "shoal init --advertise-addr {{ shoal_addr }}"
      when: not (shoal_info.stdout | from_json).cluster | default("")
      changed_when: true
    - name: Read the managers' token
      ansible.builtin.command: shoal token show -q manager
      register: shoal_token_manager
      changed_when: false
      no_log: true
    - name: Read the workers' token
      ansible.builtin.command: shoal token show -q worker
      register: shoal_token_worker
      changed_when: false
      no_log: true

- name: Join the other nodes
  hosts: shoal:!shoal_off
  become: true
  serial: 1
  tasks:
    - name: See whether it is in a cluster
      ansible.builtin.command: shoal info -o json
      register: shoal_info
      changed_when: false
    - name: Join
      ansible.builtin.command:
        argv:
          - shoal
          - join
          - --advertise-addr
          - "{{ shoal_addr }}"
          - --token
          - "{{ hostvars[groups['shoal_managers'][0]]['shoal_token_' ~ shoal_role].stdout }}"
          - "{{ hostvars[groups['shoal_managers'][0]].shoal_addr }}"
      vars:
        shoal_role: "{{ 'manager' if inventory_hostname in groups['shoal_managers'] else 'worker' }}"
      when: not (shoal_info.stdout | from_json).cluster | default("")
      changed_when: true
      no_log: true
