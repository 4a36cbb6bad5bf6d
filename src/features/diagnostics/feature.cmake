skiff_module(features/diagnostics COLD MODULES agent ingress kubectl localcluster manifests LIBS skiff::archive)
