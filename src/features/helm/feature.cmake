skiff_module(helm FEATURE COLD MODULES controllers process)
