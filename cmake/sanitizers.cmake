# SKIFF_SANITIZER: `address` (AddressSanitizer, UBSan and coverage for the fuzzer) or `thread`.
# See docs/decisions/0036-sanitizers-and-fuzzing.md.
set(SKIFF_SANITIZER "" CACHE STRING "Build with a sanitizer: address or thread")
set(SKIFF_UBSAN_SKIP "" CACHE STRING "UBSan checks to leave out for a faster build, separated by commas")
if(NOT SKIFF_SANITIZER)
  return()
endif()

if(SKIFF_SANITIZER STREQUAL "address")
  # With recovery compiled in, halt_on_error decides at run time whether a report ends the process.
  add_compile_options(-fsanitize=address,undefined -fsanitize-recover=address -fno-omit-frame-pointer)
  if(SKIFF_UBSAN_SKIP)
    add_compile_options(-fno-sanitize=${SKIFF_UBSAN_SKIP})
  endif()
  # As shared libraries, the two runtimes do not share log_path, and UBSan writes to stderr.
  add_link_options(-fsanitize=address,undefined -static-libasan -static-libubsan)
elseif(SKIFF_SANITIZER STREQUAL "thread")
  add_compile_options(-fsanitize=thread -Wno-tsan)
  add_link_options(-fsanitize=thread -static-libtsan)
else()
  message(FATAL_ERROR "SKIFF_SANITIZER must be address or thread")
endif()

# Asio reuses the memory of coroutine frames and handlers, which would hide a use after free.
add_compile_definitions(BOOST_ASIO_DISABLE_AWAITABLE_FRAME_RECYCLING BOOST_ASIO_DISABLE_SMALL_BLOCK_RECYCLING)
# Instrumentation causes false warnings in GCC 12.
add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wno-restrict> -Wno-array-bounds -Wno-stringop-overflow -Wno-stringop-overread)

add_library(skiff_sanitizer_hooks OBJECT cmake/sanitizer_hooks.c)
target_compile_definitions(skiff_sanitizer_hooks PRIVATE SKIFF_DEFAULT_REPORTS="${CMAKE_BINARY_DIR}/sanitizer-reports.txt")
link_libraries($<TARGET_OBJECTS:skiff_sanitizer_hooks>)

# Instruments these modules for the fuzzer. COMPARISONS also reports the operands of integer comparisons, which helps
# with binary formats.
function(skiff_fuzzer_coverage)
  cmake_parse_arguments(ARG "" "" "BLOCKS;COMPARISONS" ${ARGN})
  foreach(module IN LISTS ARG_BLOCKS ARG_COMPARISONS)
    if(TARGET skiff_${module})  # a feature may have been removed
      target_compile_options(skiff_${module} PRIVATE -fsanitize-coverage=trace-pc)
    endif()
  endforeach()
  foreach(module IN LISTS ARG_COMPARISONS)
    target_compile_options(skiff_${module} PRIVATE -fsanitize-coverage=trace-cmp)
  endforeach()
endfunction()
