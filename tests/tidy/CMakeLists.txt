find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_test(NAME tidy.sources COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py)
set_tests_properties(tidy.sources PROPERTIES LABELS tidy)
add_test(NAME tidy.documents COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/documents.py)
set_tests_properties(tidy.documents PROPERTIES LABELS tidy)
add_test(NAME tidy.packages COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/packages.py)
set_tests_properties(tidy.packages PROPERTIES LABELS tidy)

skiff_assign_test_slots()
