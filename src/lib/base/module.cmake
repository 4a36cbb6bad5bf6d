# These compile libraries, and depend on what is included and defined before them.
list(APPEND separate asio.cpp fmt.cpp string.cpp)
