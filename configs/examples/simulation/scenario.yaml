# skiff sim configs/examples/simulation/scenario.yaml --html simulation.html
nodes: 6
lasts: 30m
manifests: [app.yaml]
pods:
- selector: app=api
  starts: 1s-20s
- selector: app=worker
  runs: 3m-12m      # time until the container exits and is restarted
  fails: 20%
events:
- {at: 8m, silent: [sim-1, sim-2]}
- {at: 14m, restart: controllers}
- {at: 18m, back: [sim-1, sim-2]}
- {at: 22m, apply: more.yaml}
