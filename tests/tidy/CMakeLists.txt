find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_test(NAME tidy.sources COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py)
set_tests_properties(tidy.sources PROPERTIES LABELS tidy)
add_test(NAME tidy.documents COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/documents.py)
set_tests_properties(tidy.documents PROPERTIES LABELS tidy)
add_test(NAME tidy.packages COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/packages.py)
set_tests_properties(tidy.packages PROPERTIES LABELS tidy)
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_test(NAME tidy.lifetimes WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR} COMMAND_EXPAND_LISTS
    COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -fsyntax-only -Xclang -verify -Xclang -verify-ignore-unexpected=note
      "-I$<JOIN:$<TARGET_PROPERTY:skiff_api,INCLUDE_DIRECTORIES>,;-I>" -include task_lifetimes.hpp lifetimes.cpp)
  set_tests_properties(tidy.lifetimes PROPERTIES LABELS tidy)
endif()
