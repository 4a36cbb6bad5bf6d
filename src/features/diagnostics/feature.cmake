skiff_module(features/diagnostics COLD MODULES agent ingress kubectl localcluster manifests store LIBS skiff::archive)
