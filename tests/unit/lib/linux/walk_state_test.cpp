// Tests what a walk of a tree remembers, beyond the part that fits into memory.
#include "walk_state.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::sys::walk_state_test {
namespace {

constexpr unsigned kCount = 20'000;
constexpr const char* kUnwritable = "/proc";

std::string name_of(unsigned number) { return fmt::format("{:0250}", number); }

TEST_CASE("the names of a large directory come sorted and once, around those of its children") {
  SpillBuffer buffer(kUnwritable);
  {
    SortedNames names(buffer);
    for (unsigned i = 0; i < kCount + 100; ++i) names.add(name_of(i * 7919 % kCount)).value();
    unsigned correct = 0;
    while (names.next().value() == name_of(correct)) {
      if (++correct % 5'000 != 0) continue;
      SortedNames child(buffer);
      for (const char* name : {"\xff", "b", "a"}) child.add(name).value();
      for (const char* name : {"a", "b", "\xff"}) CHECK((child.next().value() == name));
      CHECK_FALSE(child.next().value().has_value());
    }
    CHECK(correct == kCount);
    CHECK(buffer.size() > 4U << 20U);
  }
  CHECK(buffer.size() == 0);
}

TEST_CASE("each of many linked files is found by its device and inode") {
  LinkedFiles files(kUnwritable);
  unsigned added = 0, found = 0;
  for (unsigned i = 0; i < kCount; ++i) {
    if (files.find_or_add(i % 4, i / 4, name_of(i)).value().empty()) ++added;
  }
  for (unsigned i = 0; i < kCount; ++i) {
    if (files.find_or_add(i % 4, i / 4, "later").value() == name_of(i)) ++found;
  }
  CHECK(added == kCount);
  CHECK(found == kCount);
}

}  // namespace
}  // namespace skiff::sys::walk_state_test
