skiff_module(ingress FEATURE MODULES client linux pki process)
