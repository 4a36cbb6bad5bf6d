# Allocations per operation, checked against budgets.txt (CONTRIBUTING.md). Sanitizers replace the allocator themselves.
if(SKIFF_SANITIZER)
  return()
endif()
add_executable(budgets main.cpp counter.cpp api_operations.cpp http_operations.cpp)
target_include_directories(budgets PRIVATE ${CMAKE_SOURCE_DIR}/tests ${CMAKE_SOURCE_DIR}/src/features/ingress)
target_compile_definitions(budgets PRIVATE SKIFF_OBJECTS="${CMAKE_SOURCE_DIR}/tests/bench/objects")
target_link_libraries(budgets PRIVATE skiff_apiserver skiff_scheduler skiff_ingress)
foreach(symbol malloc calloc realloc aligned_alloc _Znwm _Znam _ZnwmRKSt9nothrow_t)
  target_link_options(budgets PRIVATE LINKER:--wrap=${symbol})
endforeach()
target_precompile_headers(budgets REUSE_FROM skiff_test_pch)

# The figures depend on the compiler, libstdc++ and Boost, so they are checked for the configuration of releases.
if(SKIFF_STATIC AND CMAKE_BUILD_TYPE STREQUAL "Release" AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU"
   AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  set(file ${CMAKE_CURRENT_SOURCE_DIR}/budgets.txt)
  add_test(NAME budgets.allocations COMMAND budgets check ${file})
  add_test(NAME budgets.failures COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/failures_test.py $<TARGET_FILE:budgets>)
  set_tests_properties(budgets.allocations budgets.failures PROPERTIES LABELS budgets)
  add_custom_target(record_budgets COMMAND budgets record ${file})
else()
  add_custom_target(record_budgets COMMAND echo "failed to record budgets: they apply to Debian 12's GCC 12 only" COMMAND false)
endif()
