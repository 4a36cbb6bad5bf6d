skiff_module(diagnostics FEATURE COLD MODULES agent ingress kubectl localcluster manifests LIBS skiff::archive)
