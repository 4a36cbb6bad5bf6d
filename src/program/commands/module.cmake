# Embeds the versions of the libraries. The list is written again whenever a package is installed, and the binary is linked
# again if it differs.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
set(library_list ${CMAKE_BINARY_DIR}/generated/commands/libraries.cpp)
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/generated/commands)
file(GLOB package_databases /var/lib/dpkg/status)
add_custom_command(OUTPUT ${library_list}
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/packaging/libraries.py ${CMAKE_CXX_COMPILER} --source ${library_list}
          $<$<BOOL:${CMAKE_SYSROOT}>:--sysroot=${CMAKE_SYSROOT}> $<$<NOT:$<BOOL:${SKIFF_STATIC}>>:--shared>
  DEPENDS ${CMAKE_SOURCE_DIR}/packaging/libraries.py ${CMAKE_SOURCE_DIR}/third_party/packages.txt ${package_databases}
          $<$<BOOL:${CMAKE_SYSROOT}>:${CMAKE_SYSROOT}/packages>
  COMMAND_EXPAND_LISTS
  COMMENT "Listing the linked libraries")
set_source_files_properties(${library_list} PROPERTIES SKIP_PRECOMPILE_HEADERS ON)
target_sources(skiff_commands PRIVATE ${library_list})
