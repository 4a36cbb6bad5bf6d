#include "skiff/lib/linux/huge_pages.hpp"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <vector>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

constexpr int kCollapse = 25;  // MADV_COLLAPSE, which glibc 2.36 does not define

std::string huge_page_setting(const std::string& name) {
  std::string text;
  real_system().read_file(("/sys/kernel/mm/transparent_hugepage/" + name).c_str(), text);
  return text.substr(0, text.find('\n'));
}

// Before main(), the heap has only what static initializers allocate.
std::byte* const kHeapStart = static_cast<std::byte*>(::sbrk(0));

}  // namespace

std::span<std::byte> main_heap() noexcept {
  return {kHeapStart, std::max(kHeapStart, static_cast<std::byte*>(::sbrk(0)))};
}

bool huge_pages_allowed() {
  const std::string modes = huge_page_setting("enabled");
  return !modes.empty() && modes.find("[never]") == std::string::npos;
}

void avoid_huge_pages() {
  // Each line is "BEGIN-END PERMISSIONS OFFSET DEVICE INODE PATH" (proc_pid_maps(5)).
  for (const auto& line :
       split_nonempty<std::string>(files::read_or_empty("/proc/self/maps"), "\n")) {
    void *begin = nullptr, *end = nullptr;
    if (!line.contains(" rw-p 00000000 00:00 0 ") ||
        std::sscanf(line.c_str(), "%p-%p", &begin, &end) != 2)
      continue;
    const auto size = static_cast<std::byte*>(end) - static_cast<std::byte*>(begin);
    ::madvise(begin, static_cast<std::size_t>(size), MADV_NOHUGEPAGE);
  }
}

void collapse_resident_pages(std::span<std::byte> memory) {
  const auto page = static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  const auto huge_page_size =
      parse_integer<std::size_t>(huge_page_setting("hpage_pmd_size")).value_or(0);
  if (huge_page_size < page) return;
  std::vector<unsigned char> resident(huge_page_size / page);
  const auto is_resident = [&](std::size_t offset) {
    return offset + huge_page_size <= memory.size() &&
           ::mincore(&memory[offset], huge_page_size, resident.data()) == 0 &&
           std::ranges::all_of(resident, [](unsigned char flags) { return (flags & 1U) != 0; });
  };
  // Each call interrupts all CPUs, so adjacent parts are collapsed together.
  const std::size_t misalignment = reinterpret_cast<std::uintptr_t>(memory.data()) % huge_page_size;
  for (std::size_t begin = (huge_page_size - misalignment) % huge_page_size;
       begin < memory.size();) {
    std::size_t end = begin;
    while (is_resident(end)) end += huge_page_size;
    if (end > begin) ::madvise(&memory[begin], end - begin, kCollapse);
    begin = end + huge_page_size;
  }
}

}  // namespace skiff::sys
