# tests/unit/<module>/*.cpp make one program per module; tests/support is what they share.
find_package(Catch2 3 REQUIRED)
get_property(modules GLOBAL PROPERTY SKIFF_MODULES)

# Tests link the modules as they are shipped; their own code is compiled without optimisation, which takes
# half the time.
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  set(CMAKE_CXX_FLAGS_RELEASE "-O0")
elseif(SKIFF_SANITIZER)
  string(APPEND CMAKE_CXX_FLAGS_DEBUG " -O0")
endif()
# Where ./dev unpacks the Debian packages that it does not install.
set(debian_root ${CMAKE_SOURCE_DIR}/build/tools/debian)

# skiff_test_sources(TARGET SOURCE...): compiles the sources as one translation unit, because most of the time for a test
# file goes to headers and templates that the other files use too.
function(skiff_test_sources target)
  target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR}/tests)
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

add_library(skiff_test_pch OBJECT ${CMAKE_SOURCE_DIR}/cmake/pch.cpp)
target_link_libraries(skiff_test_pch PRIVATE skiff_base)
target_precompile_headers(skiff_test_pch PRIVATE ${CMAKE_SOURCE_DIR}/src/base/pch.hpp <catch2/catch_test_macros.hpp>)

# The test support library depends on no module above client.
file(GLOB support CONFIGURE_DEPENDS support/*.cpp)
# The history and watch checkers depend on no module. unit/store and sim share them.
set(checkers ${CMAKE_CURRENT_SOURCE_DIR}/support/linearizability.cpp ${CMAKE_CURRENT_SOURCE_DIR}/support/watch_checker.cpp)
list(REMOVE_ITEM support ${checkers})
add_library(skiff_support_store STATIC ${checkers})
target_include_directories(skiff_support_store PUBLIC ${CMAKE_SOURCE_DIR}/tests)
target_link_libraries(skiff_support_store PUBLIC skiff_base)
target_compile_options(skiff_support_store PRIVATE -O2)  # the search dominates the time of unit.store
add_library(skiff_test_support STATIC ${support})
target_include_directories(skiff_test_support PUBLIC ${CMAKE_SOURCE_DIR}/tests)
target_link_libraries(skiff_test_support PUBLIC skiff_client)
target_precompile_headers(skiff_test_support REUSE_FROM skiff_test_pch)

add_custom_target(unit_tests)
foreach(module IN LISTS modules)
  # A module links whole into an empty program with only the libraries below it.
  add_executable(link_${module} unit/link.cpp)
  target_link_libraries(link_${module} PRIVATE "$<LINK_LIBRARY:WHOLE_ARCHIVE,skiff_${module}>")
  add_test(NAME link.${module} COMMAND link_${module})
  set_tests_properties(link.${module} PROPERTIES LABELS link)

  get_target_property(folder skiff_${module} SKIFF_FOLDER)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS unit/${folder}/*.cpp)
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
    target_link_libraries(test_${module} PRIVATE skiff_controllers)
  endif()
  if(module STREQUAL "store")
    target_link_libraries(test_${module} PRIVATE skiff_support_store)
  endif()
  target_compile_definitions(test_${module} PRIVATE SKIFF_TESTDATA="${CMAKE_SOURCE_DIR}/tests/unit/${folder}/testdata")
  target_precompile_headers(test_${module} REUSE_FROM skiff_test_pch)
  add_dependencies(unit_tests test_${module})
  add_test(NAME unit.${module} COMMAND test_${module})
  set_tests_properties(unit.${module} PROPERTIES LABELS unit)
endforeach()
set_property(TEST unit.controllers unit.store APPEND PROPERTY LABELS long)

foreach(kind integration tidy skips bench budgets fuzz sim)
  add_subdirectory(${kind})
endforeach()
