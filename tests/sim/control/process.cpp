#include "process.hpp"

#include <sys/types.h>

#include <cerrno>
#include <cstdlib>
#include <new>
#include <utility>

extern "C" const char __executable_start[];

namespace skiff::sim {
namespace {

std::function<bool(std::string_view)> file_faults;
std::map<std::uintptr_t, std::int64_t>* freed_blocks = nullptr;  // while they are counted

void count_block(std::uintptr_t address, std::int64_t change) {
  auto* counts = std::exchange(freed_blocks, nullptr);  // the map allocates too
  if (counts != nullptr) (*counts)[address] += change;
  freed_blocks = counts;
}

void free_block(void* block, const void* caller) {
  if (block != nullptr && freed_blocks != nullptr) {
    count_block(static_cast<std::uintptr_t>(static_cast<const char*>(caller) - __executable_start),
                1);
  }
  std::free(block);
}

bool fails(const char* path) {
  if (!file_faults || !file_faults(path)) return false;
  errno = EIO;
  return true;
}

}  // namespace

void set_file_faults(std::function<bool(std::string_view)> faults) {
  file_faults = std::move(faults);
}

std::map<std::uintptr_t, std::int64_t> count_freed_blocks(const std::function<void()>& work) {
  std::map<std::uintptr_t, std::int64_t> counts;
  freed_blocks = &counts;
  work();
  freed_blocks = nullptr;
  return counts;
}

extern "C" {
int __real_mkdir(const char* path, mode_t mode);
int __real_rename(const char* from, const char* to);
int __real_symlink(const char* target, const char* path);
int __real_chmod(const char* path, mode_t mode);
int __real_remove(const char* path);

// BlockingPool::BlockingPool(std::size_t threads)
void __real__ZN5skiff12BlockingPoolC1Em(void* self, std::size_t threads);
void __wrap__ZN5skiff12BlockingPoolC1Em(void* self, std::size_t) {
  __real__ZN5skiff12BlockingPoolC1Em(self, 0);
}

// The kubelet's only mounts here are optional, and a failed run would leave them on the host.
int __wrap_mount(const char*, const char*, const char*, unsigned long, const void*) {
  errno = EPERM;
  return -1;
}

int __wrap_mkdir(const char* path, mode_t mode) {
  return fails(path) ? -1 : __real_mkdir(path, mode);
}
int __wrap_rename(const char* from, const char* to) {
  return fails(to) ? -1 : __real_rename(from, to);
}
int __wrap_symlink(const char* target, const char* path) {
  return fails(path) ? -1 : __real_symlink(target, path);
}
int __wrap_chmod(const char* path, mode_t mode) {
  return fails(path) ? -1 : __real_chmod(path, mode);
}
int __wrap_remove(const char* path) { return fails(path) ? -1 : __real_remove(path); }
}

}  // namespace skiff::sim

// AddressSanitizer's own nothrow form would not call the replaced one.
void* operator new(std::size_t size, const std::nothrow_t&) noexcept {
  void* block = std::malloc(size);
  if (block != nullptr && skiff::sim::freed_blocks != nullptr) skiff::sim::count_block(0, -1);
  return block;
}

void* operator new(std::size_t size) {
  if (void* block = operator new(size, std::nothrow)) return block;
  throw std::bad_alloc();
}

void operator delete(void* block) noexcept {
  skiff::sim::free_block(block, __builtin_return_address(0));
}

void operator delete(void* block, std::size_t) noexcept {
  skiff::sim::free_block(block, __builtin_return_address(0));
}
