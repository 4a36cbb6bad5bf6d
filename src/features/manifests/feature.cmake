skiff_module(manifests FEATURE COLD MODULES process)
