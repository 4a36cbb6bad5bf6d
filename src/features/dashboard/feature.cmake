skiff_module(dashboard FEATURE COLD MODULES diagnostics history kubectl)
