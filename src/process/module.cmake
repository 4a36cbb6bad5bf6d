target_compile_definitions(skiff_process PRIVATE SKIFF_VERSION="${PROJECT_VERSION}")
