skiff_module(diagnostics FEATURE COLD MODULES agent ingress kubectl localcluster LIBS skiff::archive)
