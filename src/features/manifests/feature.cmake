skiff_module(features/manifests COLD MODULES controller daemon registry)
