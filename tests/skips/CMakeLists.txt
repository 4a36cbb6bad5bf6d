add_executable(skipping_case skipping_case.cpp)
target_link_libraries(skipping_case PRIVATE Catch2::Catch2WithMain)
add_test(NAME tidy.skips COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/check_test.py $<TARGET_FILE:skipping_case>)
set_tests_properties(tidy.skips PROPERTIES LABELS tidy)
