// An oracle for every fuzz target: one input must not make the live heap grow by more than 128 MiB.
#pragma once

// While one exists, an allocation on any thread that exceeds the limit aborts the process.
class MemoryLimit {
 public:
  MemoryLimit();
  MemoryLimit(const MemoryLimit&) = delete;
  MemoryLimit& operator=(const MemoryLimit&) = delete;
  ~MemoryLimit();
};
