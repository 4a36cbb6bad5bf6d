# `cmake --install build --component sdk --prefix DIR`: what find_package(skiff) needs, for programs
# with a control plane inside (docs/guides/embedding.md).
get_property(modules GLOBAL PROPERTY SKIFF_MODULES)
set(SKIFF_MODULE_NAMES "${modules}")
get_property(SKIFF_OUTSIDE_LIBS GLOBAL PROPERTY SKIFF_OUTSIDE_LIBS)
list(REMOVE_DUPLICATES SKIFF_OUTSIDE_LIBS)
list(JOIN SKIFF_OUTSIDE_LIBS " " SKIFF_OUTSIDE_LIBS)
get_property(SKIFF_DEFINITIONS GLOBAL PROPERTY SKIFF_DEFINITIONS)
list(JOIN SKIFF_DEFINITIONS " " SKIFF_DEFINITIONS)
configure_file(cmake/skiffConfig.cmake.in skiffConfig.cmake @ONLY)
list(TRANSFORM modules PREPEND skiff_)
install(TARGETS ${modules} ARCHIVE DESTINATION lib/skiff COMPONENT sdk)
install(DIRECTORY include/skiff ${CMAKE_BINARY_DIR}/generated/include/skiff DESTINATION include COMPONENT sdk)
install(FILES ${CMAKE_BINARY_DIR}/skiffConfig.cmake cmake/check_compiler.cmake DESTINATION lib/cmake/skiff COMPONENT sdk)
