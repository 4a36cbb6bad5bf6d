# See docs/internals/fuzzing.md.
set(SKIFF_SANITIZER "" CACHE STRING "address (with UBSan), fuzzer (the same, with coverage for libFuzzer) or thread")
if(NOT SKIFF_SANITIZER)
  return()
elseif(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  message(FATAL_ERROR "SKIFF_SANITIZER needs Clang")
endif()

if(SKIFF_SANITIZER MATCHES "^(address|fuzzer)$")
  # With recovery compiled in, halt_on_error decides at run time whether a report ends the process.
  add_compile_options(-fsanitize=address,undefined -fsanitize-recover=address -fno-omit-frame-pointer)
  set(ignorelist ${CMAKE_SOURCE_DIR}/cmake/sanitizer_ignorelist.txt)
  if(CMAKE_GENERATOR STREQUAL "Ninja")  # ccache does not rewrite this path, so checkouts could not share objects
    cmake_path(RELATIVE_PATH ignorelist BASE_DIRECTORY ${CMAKE_BINARY_DIR})
  endif()
  add_compile_options(-fsanitize-ignorelist=${ignorelist})
  # As a PIE, each process would first apply millions of relocations for UBSan's source locations.
  add_link_options(-fsanitize=address,undefined -no-pie)
elseif(SKIFF_SANITIZER STREQUAL "thread")
  add_compile_options(-fsanitize=thread)
  add_link_options(-fsanitize=thread)
else()
  message(FATAL_ERROR "SKIFF_SANITIZER must be address, fuzzer or thread")
endif()
if(SKIFF_SANITIZER STREQUAL "fuzzer")
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()

# Asio reuses the memory of coroutine frames and handlers, which would hide a use after free.
add_compile_definitions(BOOST_ASIO_DISABLE_AWAITABLE_FRAME_RECYCLING BOOST_ASIO_DISABLE_SMALL_BLOCK_RECYCLING)

add_library(skiff_sanitizer_hooks OBJECT cmake/sanitizer_hooks.c)
target_compile_options(skiff_sanitizer_hooks PRIVATE -fno-sanitize=all)  # they run inside the sanitizer's runtime
target_compile_definitions(skiff_sanitizer_hooks PRIVATE SKIFF_DEFAULT_REPORTS="${CMAKE_BINARY_DIR}/sanitizer-reports.txt")
link_libraries($<TARGET_OBJECTS:skiff_sanitizer_hooks>)
