skiff_module(envtest FEATURE COLD MODULES server)
