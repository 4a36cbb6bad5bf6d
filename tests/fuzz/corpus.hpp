// The inputs that are kept in the repository. A file has one input per line, with control
// characters, non-ASCII bytes, '%' and '#' percent-encoded. Lines that start with '#' are comments.
#pragma once

#include <string>
#include <string_view>
#include <vector>

// The inputs in tests/fuzz/DIRECTORY/TARGET.txt; none if there is no such file.
std::vector<std::string> read_inputs(std::string_view directory, std::string_view target);
std::string encode_input(std::string_view input);

// Returns NAME for the program path ".../fuzz_NAME".
std::string target_of(std::string_view program);
// Runs the target within the memory limit, on an exact copy on the heap, so that a sanitizer sees a
// read past the end.
void run_input(std::string_view input);
