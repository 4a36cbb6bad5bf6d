skiff_module(diagnostics FEATURE COLD MODULES agent ingress localcluster LIBS skiff::archive)
