skiff_module(features/kind COLD MODULES localcluster)
