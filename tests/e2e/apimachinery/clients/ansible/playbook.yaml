- hosts: localhost
  gather_facts: false
  vars:
    definition:
      apiVersion: apps/v1
      kind: Deployment
      metadata: {namespace: default, name: web}
      spec:
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: {containers: [{name: web, image: web}]}
  tasks:
    - name: Create
      kubernetes.core.k8s: {definition: "{{ definition }}"}
      register: result
      failed_when: result.failed or not result.changed
    - name: The same definition changes nothing
      kubernetes.core.k8s: {definition: "{{ definition }}"}
      register: result
      failed_when: result.failed or result.changed
    - name: Scale
      kubernetes.core.k8s_scale: {api_version: apps/v1, kind: Deployment, namespace: default, name: web, replicas: 3, wait: false}
    - name: JSON patch
      kubernetes.core.k8s_json_patch:
        api_version: apps/v1
        kind: Deployment
        namespace: default
        name: web
        patch: [{op: replace, path: /spec/template/spec/containers/0/image, value: "web:2"}]
    - name: Server-side apply
      kubernetes.core.k8s:
        definition: {apiVersion: apps/v1, kind: Deployment, metadata: {namespace: default, name: web, labels: {tier: front}}}
        apply: true
        server_side_apply: {field_manager: ansible}
    - name: Read
      kubernetes.core.k8s_info: {api_version: apps/v1, kind: Deployment, label_selectors: [tier=front]}
      register: result
    - name: Every change was stored
      ansible.builtin.assert:
        that:
          - result.resources[0].spec.replicas == 3
          - result.resources[0].spec.template.spec.containers[0].image == "web:2"
    - name: Delete
      kubernetes.core.k8s: {definition: "{{ definition }}", state: absent, wait: true}
      register: result
      failed_when: result.failed or not result.changed
