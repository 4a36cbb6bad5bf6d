#include "skiff/lib/linux/file_tree.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys::file_tree_test {

TEST_CASE("a tree deeper than the descriptor limit is measured and removed") {
  constexpr std::uint64_t kDepth = 2500;  // also beyond PATH_MAX
  std::string top = std::filesystem::temp_directory_path() / "skiff-tree-XXXXXX";
  REQUIRE(::mkdtemp(top.data()) != nullptr);
  const std::string tree = top + "/tree";
  const std::string outside = top + "/outside";
  std::filesystem::create_directories(outside + "/canary");
  std::filesystem::create_directory(tree);
  UniqueFd at(::open(tree.c_str(), O_PATH | O_CLOEXEC));
  for (std::uint64_t i = 0; i < kDepth; ++i) {
    if (::symlinkat(outside.c_str(), at.get(), "link") != 0) FAIL("failed to create a link");
    ::mkdirat(at.get(), "leaf", 0500);
    ::mkdirat(at.get(), "next", 0700);
    at = UniqueFd(::openat(at.get(), "next", O_PATH | O_CLOEXEC));
  }
  at.reset();

  rlimit before{};
  ::getrlimit(RLIMIT_NOFILE, &before);
  const rlimit low{128, before.rlim_max};
  ::setrlimit(RLIMIT_NOFILE, &low);
  const TreeUsage usage = tree_usage(tree);
  const bool removed = remove_tree(tree).has_value();
  ::setrlimit(RLIMIT_NOFILE, &before);

  CHECK(usage.files == 3 * kDepth);
  CHECK(removed);
  CHECK(!std::filesystem::exists(tree));
  CHECK(remove_tree(tree).has_value());
  std::filesystem::create_directory_symlink(outside, tree);
  CHECK(remove_tree(tree).has_value());
  CHECK(std::filesystem::exists(outside + "/canary"));
  CHECK(remove_tree(top).has_value());
}

TEST_CASE("a directory with many subdirectories is walked in parts") {
  constexpr std::uint64_t kCount = 20'000;
  std::string top = std::filesystem::temp_directory_path() / "skiff-tree-XXXXXX";
  REQUIRE(::mkdtemp(top.data()) != nullptr);
  for (std::uint64_t i = 0; i < kCount; ++i) {
    std::filesystem::create_directory(top + "/" + std::to_string(i));
  }
  std::vector<int> visits(kCount);
  std::uint64_t visited = 0, before_first_descent = 0;
  for_each_entry(top, [&](const std::string& path, const struct stat&) {
    if (path.ends_with("/below")) {
      before_first_descent = before_first_descent == 0 ? visited : before_first_descent;
      return false;
    }
    ++visits.at(std::stoul(path.substr(1)));
    if (++visited == 1) std::filesystem::create_directory(top + path + "/below");
    return true;
  });
  CHECK(std::ranges::count(visits, 1) == kCount);
  CHECK(before_first_descent > 0);
  CHECK(before_first_descent < kCount / 4);
  CHECK(tree_usage(top).files == kCount + 1);
  CHECK(remove_tree(top).has_value());
  CHECK(!std::filesystem::exists(top));
}

TEST_CASE("a tree beyond the maximum depth is counted in part and removed whole") {
  std::string top = std::filesystem::temp_directory_path() / "skiff-tree-XXXXXX";
  REQUIRE(::mkdtemp(top.data()) != nullptr);
  UniqueFd at(::open(top.c_str(), O_PATH | O_CLOEXEC));
  // Each level has the name that a subtree would be moved to first.
  for (std::uint64_t i = 0; i < 2 * kMaxTreeDepth + 100; ++i) {
    ::mkdirat(at.get(), "deep-0", 0700);
    at = UniqueFd(::openat(at.get(), "deep-0", O_PATH | O_CLOEXEC));
  }
  at.reset();
  CHECK(tree_usage(top).files == kMaxTreeDepth);
  CHECK(remove_tree(top).has_value());
  CHECK(!std::filesystem::exists(top));
}

}  // namespace skiff::sys::file_tree_test
