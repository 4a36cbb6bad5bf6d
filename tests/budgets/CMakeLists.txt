# Allocations per operation, checked against budgets.txt (CONTRIBUTING.md). Sanitizers replace the allocator themselves.
if(SKIFF_SANITIZER)
  return()
endif()
add_executable(budgets main.cpp counter.cpp api_operations.cpp http_operations.cpp)
target_include_directories(budgets PRIVATE ${CMAKE_SOURCE_DIR}/src/features/ingress)
target_link_libraries(budgets PRIVATE skiff_apiserver skiff_scheduler skiff_ingress)
foreach(symbol malloc calloc realloc aligned_alloc _Znwm _Znam _ZnwmRKSt9nothrow_t)
  target_link_options(budgets PRIVATE LINKER:--wrap=${symbol})
endforeach()
skiff_use_pch(budgets)

# The figures depend on the compiler, libstdc++ and Boost, so they are checked for one configuration.
cmake_host_system_information(RESULT release QUERY DISTRIB_VERSION_CODENAME)
if(SKIFF_STATIC AND CMAKE_BUILD_TYPE STREQUAL "Release" AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang"
   AND release STREQUAL "bookworm")
  set(file ${CMAKE_CURRENT_SOURCE_DIR}/budgets.txt)
  add_test(NAME budgets.allocations COMMAND budgets check ${file})
  add_test(NAME budgets.failures COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/failures_test.py $<TARGET_FILE:budgets>)
  set_tests_properties(budgets.allocations budgets.failures PROPERTIES LABELS budgets)
  add_custom_target(record_budgets COMMAND budgets record ${file})
else()
  add_custom_target(record_budgets COMMAND echo "failed to record budgets: they apply to the release preset on Debian 12 only" COMMAND false)
endif()
