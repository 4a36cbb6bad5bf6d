skiff_module(features/helm COLD MODULES controller daemon apiserver)
