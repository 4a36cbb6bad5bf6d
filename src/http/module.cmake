# Beast itself takes long to compile and never changes.
list(APPEND separate beast.cpp)
