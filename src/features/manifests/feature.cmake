skiff_module(manifests FEATURE COLD MODULES controllers process)
