# CLI11 is slow to compile.
list(APPEND separate flag_syntax.cpp)
