// Input for check_test.py: a Catch2 program that succeeds although one case is skipped.
#include <catch2/catch_test_macros.hpp>

TEST_CASE("runs") { SUCCEED(); }

TEST_CASE("skips") { SKIP("needs transparent huge pages"); }
