# tests/unit mirrors src, with one program per module; tests/support is what they share.
find_package(Catch2 3 REQUIRED)
get_property(modules GLOBAL PROPERTY SKIFF_MODULES)

# Tests link the modules as they are shipped; their own code is compiled without optimisation, which takes
# half the time.
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  set(CMAKE_CXX_FLAGS_RELEASE "-O0")
  add_compile_options(${SKIFF_NO_FORTIFY})
elseif(SKIFF_SANITIZER)
  string(APPEND CMAKE_CXX_FLAGS_DEBUG " -O0")
endif()

# skiff_test_sources(TARGET SOURCE...): compiles the sources as one translation unit, because most of the time for a test
# file goes to headers and templates that the other files use too.
function(skiff_test_sources target)
  if(NOT SKIFF_UNITY)
    target_sources(${target} PRIVATE ${ARGN})
    return()
  endif()
  set(paths)
  foreach(source IN LISTS ARGN)
    cmake_path(ABSOLUTE_PATH source)
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_SOURCE_DIR}/tests)
    list(APPEND paths ${source})
  endforeach()
  skiff_add_unit(${target} ${target} ${paths})
endfunction()

skiff_add_pchs(skiff_test_pch catch2/catch_test_macros.hpp)

add_library(skiff_source_path STATIC support/source_path.cpp)
target_include_directories(skiff_source_path PUBLIC ${CMAKE_SOURCE_DIR}/tests)
target_compile_definitions(skiff_source_path PRIVATE SKIFF_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
link_libraries(skiff_source_path)

# The history and watch checkers depend on no module. unit/storage/store and sim share them.
add_library(skiff_support_store STATIC support/linearizability.cpp support/watch_checker.cpp)
target_link_libraries(skiff_support_store PUBLIC skiff_base)
target_compile_options(skiff_support_store PRIVATE -O2)  # the search dominates the time of unit.store
# The test support library depends on no module above client.
add_library(skiff_test_support STATIC support/fake_client.cpp)
target_link_libraries(skiff_test_support PUBLIC skiff_client)
skiff_use_pch(skiff_test_support)

add_test(NAME link.modules COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/tidy/link.py ${CMAKE_BINARY_DIR})
set_tests_properties(link.modules PROPERTIES LABELS link)

add_custom_target(unit_tests)
foreach(module IN LISTS modules)
  get_target_property(folder skiff_${module} SKIFF_FOLDER)
  skiff_glob_sources(sources ${CMAKE_CURRENT_SOURCE_DIR}/unit ${folder})
  list(TRANSFORM sources PREPEND unit/${folder}/)
  if(NOT sources)
    continue()
  endif()
  # Each NAME_test.cpp has a namespace of its own. The other files implement shared fixtures.
  set(fixtures ${sources})
  list(FILTER fixtures EXCLUDE REGEX "_test\\.cpp$")
  list(FILTER sources INCLUDE REGEX "_test\\.cpp$")
  add_executable(test_${module} ${fixtures})
  target_include_directories(test_${module} PRIVATE ${CMAKE_SOURCE_DIR}/src/${folder})
  skiff_test_sources(test_${module} ${sources})
  target_link_libraries(test_${module} PRIVATE skiff_${module} Catch2::Catch2WithMain)
  if(NOT module IN_LIST SKIFF_MODULES_WITHOUT_CLIENT)
    target_link_libraries(test_${module} PRIVATE skiff_test_support)
  endif()
  if(module STREQUAL "manifests")  # its test runs the CRD controller
    target_link_libraries(test_${module} PRIVATE skiff_apiserver skiff_controllers)
  endif()
  if(module STREQUAL "store")
    target_link_libraries(test_${module} PRIVATE skiff_support_store)
  endif()
  skiff_use_pch(test_${module})
  add_dependencies(unit_tests test_${module})
  add_test(NAME unit.${module} COMMAND test_${module})
  set_tests_properties(unit.${module} PROPERTIES LABELS unit)
endforeach()
set_property(TEST unit.controllers unit.store APPEND PROPERTY LABELS long)

foreach(kind integration tidy skips bench fuzz sim)
  add_subdirectory(${kind})
endforeach()
