# Links the shim as a small program, and embeds that in skiff. See docs/internals/node.md.
add_executable(skiff-shim src/program/shim_main.cpp cmake/no_host_libraries.c)
target_link_libraries(skiff-shim PRIVATE skiff_runtime)
target_link_options(skiff-shim PRIVATE -s -Wl,--wrap=dlopen,--wrap=__libc_dlopen_mode)

add_dependencies(skiff skiff-shim)
target_sources(skiff PRIVATE cmake/shim_image.c)
set_source_files_properties(cmake/shim_image.c PROPERTIES
  SKIP_PRECOMPILE_HEADERS ON OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/skiff-shim COMPILE_OPTIONS -Wa,-I${CMAKE_BINARY_DIR})
# ccache does not see the file that .incbin reads, and would return an object with an earlier shim.
set_target_properties(skiff PROPERTIES C_COMPILER_LAUNCHER "")
