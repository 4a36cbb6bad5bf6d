apiVersion: v2
name: voyage
description: Every feature of Helm in one chart, for tests/e2e/addons/charts.py
type: application
version: 1.2.3
appVersion: "7"
kubeVersion: ">=1.30.0-0"
dependencies:
  - name: crew
    version: 0.1.x
    alias: sailors
    condition: sailors.enabled
    import-values:
      - child: rations
        parent: rations
  - name: crew
    version: 0.1.x
    alias: stowaways
    condition: stowaways.enabled
  - name: logbook
    version: ">=0.1.0"
