skiff_module(ingress FEATURE MODULES controllers process)
