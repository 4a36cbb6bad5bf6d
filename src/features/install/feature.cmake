skiff_module(install FEATURE COLD MODULES agent)
