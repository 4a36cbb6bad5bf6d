skiff_module(localcluster FEATURE COLD MODULES commands)
