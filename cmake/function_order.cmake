# Links the functions that a running node calls side by side, so that few pages of the binary are in use. Of the linkers, only
# LLD can do that, and the names are Clang's. See docs/decisions/0138-function-order.md.
if(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang" OR NOT CMAKE_BUILD_TYPE STREQUAL "Release")
  return()
endif()
string(REGEX MATCH "^[0-9]+" clang_major ${CMAKE_CXX_COMPILER_VERSION})
find_program(SKIFF_LLD NAMES ld.lld-${clang_major} ld.lld)
if(NOT SKIFF_LLD)
  message(WARNING "LLD is not installed, so an idle node will need about twice the memory.")
  return()
endif()

find_package(Python3 REQUIRED COMPONENTS Interpreter)
set(function_order ${CMAKE_BINARY_DIR}/function_order.txt)
set(recorded_order ${CMAKE_CURRENT_LIST_DIR}/function_order.txt.xz)
add_custom_command(OUTPUT ${function_order}
  COMMAND ${Python3_EXECUTABLE} -c "import lzma, sys; open(sys.argv[2], 'wb').write(lzma.open(sys.argv[1]).read())"
          ${recorded_order} ${function_order}
  DEPENDS ${recorded_order}
  COMMENT "Unpacking the order of functions"
  VERBATIM)
set_property(TARGET skiff APPEND PROPERTY LINK_DEPENDS ${function_order})
target_sources(skiff PRIVATE ${function_order})
# Other versions of the libraries lack some of the names. e2e.function_order checks skiff's own.
target_link_options(skiff PRIVATE -fuse-ld=lld -Wl,--symbol-ordering-file=function_order.txt,--no-warn-symbol-ordering)
if(NOT CMAKE_CROSSCOMPILING)
  # packaging/optimize.py needs these too: without them, a release is larger than its limit (e2e.package).
  target_link_options(skiff PRIVATE -Wl,--icf=safe,-z,pack-relative-relocs)
endif()
