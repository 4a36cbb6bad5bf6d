// std::string, compiled once: see pch.hpp.
#include <string>

template class std::basic_string<char>;
