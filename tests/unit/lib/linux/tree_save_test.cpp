#include "skiff/lib/linux/tree_save.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "pair_record.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "support/fixture.hpp"

namespace skiff::sys::tree_save_test {
namespace {

namespace fs = std::filesystem;
using Paths = std::set<std::string>;
using Description = std::map<std::string, std::string>;
using Inodes = std::map<std::string, ino_t>;

constexpr std::int64_t kHour = 3'600'000'000'000;

Result<Transfer> everything(const TreeEntry&) { return Transfer::copy; }

// Everything that a copy must keep, by path.
Description describe(const std::string& root) {
  Description out;
  const auto visit = [&](const TreeEntry& e, int) {
    const std::string content = S_ISREG(e.mode) ? files::read(root + "/" + e.path).value() : "";
    out[e.path] =
        fmt::format("{:o} {}:{} {}.{} {} {} {} {}", e.mode, e.uid, e.gid, e.modified.tv_sec,
                    e.modified.tv_nsec, e.link_target, e.hard_link_target, e.xattrs, content);
    return Result<void>();
  };
  REQUIRE(test::ok(walk_tree(root, everything, visit)));
  return out;
}

Inodes inodes_in(const std::string& root) {
  Inodes out;
  for (const fs::path& path : fs::recursive_directory_iterator(root)) {
    struct stat status {};
    if (::lstat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode))
      out[path.lexically_relative(root)] = status.st_ino;
  }
  return out;
}

// The paths of `tree` whose files `other` has too.
Paths shared(const Inodes& tree, const Inodes& other) {
  Paths out;
  for (const auto& [path, inode] : tree) {
    for (const auto& entry : other) {
      if (entry.second == inode) out.insert(path);
    }
  }
  return out;
}

// In place, and always with the same time of modification.
void put(const std::string& path, const std::string& content) {
  std::ofstream(path) << content;
  const timespec times[2] = {{1000, 0}, {1000, 0}};
  ::utimensat(AT_FDCWD, path.c_str(), times, 0);
}

// Checks after each step that the copy is exact, that no save has changed, and that none shares a
// file with the live tree.
struct Trees {
  Trees() {
    fs::create_directories(live + "/d");
    for (const std::string& path : kAll) put(live + "/" + path, "old");
  }

  std::string new_name() { return fmt::format("{}/{}", dir.path, ++names); }

  // As settle_change_times() for a tree that nobody has mapped, without flushing the disk.
  SettledTime settle() const {
    const UniqueFd fd(::open(live.c_str(), O_RDONLY | O_CLOEXEC));
    return has_reliable_change_times(fd.get()) ? next_change_time() : SettledTime();
  }

  std::string save() { return save(settle()); }
  std::string save(SettledTime settled) {
    const TreeSave save{live, record, new_name(), new_name(), new_name()};
    REQUIRE(test::ok(save.run(settled, everything)));
    fs::rename(save.target, save.home);
    fs::rename(save.new_record, record);
    saves[save.home] = describe(live);
    check_saves();
    return save.home;
  }

  // Returns the files that were not copied.
  Paths reset(
      const std::string& saved, const std::function<void()>& meanwhile = [] {}) {
    const TreeRestore restore{saved, saved, live, record, new_name(), new_name()};
    REQUIRE(test::ok(restore.copy_changed(everything)));
    CHECK(shared(inodes_in(restore.target), inodes_in(live)).empty());
    meanwhile();
    const Description before = describe(live);
    REQUIRE(test::ok(restore.add_unchanged()));
    CHECK(describe(live) == before);  // for a reset that ends here
    const Paths kept = shared(inodes_in(restore.target), inodes_in(live));
    fs::remove_all(live);
    fs::rename(restore.target, live);
    REQUIRE(test::ok(restore.write_record(live, record)));
    CHECK(describe(live) == describe(saved));
    check_saves();
    return kept;
  }

  // Saves again, and returns the files that were not copied.
  Paths save_after(const std::string& earlier) {
    return shared(inodes_in(save()), inodes_in(earlier));
  }

  void check_saves() const {
    for (const auto& [path, description] : saves) {
      CHECK(describe(path) == description);
      CHECK(shared(inodes_in(live), inodes_in(path)).empty());
    }
  }

  // On other file systems, every file is copied.
  Paths if_supported(Paths paths) const {
    const UniqueFd fd(::open(record.c_str(), O_RDONLY | O_CLOEXEC));
    struct statx status {};
    ::statx(fd.get(), "", AT_EMPTY_PATH, STATX_TYPE | STATX_BTIME, &status);
    return has_reliable_change_times(fd.get()) && FileIdentity::of(status) ? paths : Paths();
  }

  inline static const Paths kAll = {"d/file", "d-", "e"};
  test::Directory dir;
  std::string live = dir.path + "/live", record = dir.path + "/record";
  std::map<std::string, Description> saves;
  int names = 0;
};

}  // namespace

TEST_CASE("saves and resets copy no unchanged file") {
  Trees t;
  const std::string first = t.save();
  CHECK(t.save_after(first) == t.if_supported(Trees::kAll));
  for (int i = 0; i < 2; ++i) CHECK(t.reset(first) == t.if_supported(Trees::kAll));
  put(t.live + "/e", "new");
  CHECK(t.reset(first) == t.if_supported({"d/file", "d-"}));
  CHECK(t.save_after(first) == t.if_supported(Trees::kAll));
}

TEST_CASE("saves and resets notice a change that keeps a file's size and time") {
  using Change = std::function<void(const std::string& path)>;
  const std::map<std::string, Change> changes = {
      {"content", [](const auto& path) { put(path, "new"); }},
      {"mode", [](const auto& path) { ::chmod(path.c_str(), 0751); }},
      // Without the right to give the file away, this sets only its change time.
      {"owner",
       [](const auto& path) {
         REQUIRE((::chown(path.c_str(), 7, 7) == 0 ||
                  ::chown(path.c_str(), ::getuid(), ::getgid()) == 0));
       }},
      {"attribute", [](const auto& path) { ::setxattr(path.c_str(), "user.a", "1", 1, 0); }},
      {"hard link", [](const auto& path) { fs::create_hard_link(path, path + "2"); }},
      {"another file",
       [](const auto& path) {
         fs::remove(path);
         put(path, "new");
       }},
      {"another directory", [](const auto& path) {
         const std::string directory = fs::path(path).parent_path();
         fs::rename(directory, directory + "2");
         fs::create_directory(directory);
         put(path, "new");
       }}};
  for (const auto& [name, change] : changes) {
    INFO(name);
    Trees t;
    const auto apply = [&] { change(t.live + "/d/file"); };
    const std::string first = t.save();
    const Paths others = t.if_supported({"d-", "e"});
    CHECK(t.reset(first, apply) == others);
    const std::string second = t.save();
    apply();
    CHECK(t.reset(second) == others);
    apply();
    CHECK(t.save_after(second) == others);
    CHECK(t.reset(second) == others);
  }
}

TEST_CASE("a reset follows no link that has replaced a directory") {
  Trees t;
  const std::string outside = t.new_name();
  const Paths kept = t.reset(t.save(), [&] {
    fs::rename(t.live + "/d", outside);
    fs::create_symlink(outside, t.live + "/d");
  });
  CHECK(kept == t.if_supported({"d-", "e"}));
  CHECK(fs::hard_link_count(outside + "/file") == 1);
}

TEST_CASE("a reset separates a file from its link outside the tree") {
  Trees t;
  const std::string outside = t.new_name();
  fs::create_hard_link(t.live + "/e", outside);
  CHECK(t.reset(t.save()) == t.if_supported({"d/file", "d-"}));
  CHECK(fs::hard_link_count(outside) == 1);
}

TEST_CASE("a save notices a write to a page that was dirty at the last one") {
  Trees t;
  const UniqueFd fd(::open((t.live + "/e").c_str(), O_RDWR | O_CLOEXEC));
  auto* mapped = static_cast<char*>(::mmap(nullptr, 3, PROT_WRITE, MAP_SHARED, fd.get(), 0));
  mapped[0] = 'a';
  const std::string first = t.save(settle_change_times(t.live).value());
  mapped[0] = 'b';
  ::munmap(mapped, 3);
  CHECK(t.save_after(first) == t.if_supported({"d/file", "d-"}));
}

TEST_CASE("a save relies on no change time that a later write could get too") {
  Trees t;
  SettledTime settled = t.settle();
  Paths expected;
  SECTION("the file was written after the flush") {
    put(t.live + "/e", "new");
    expected = {"d/file", "d-"};
  }
  SECTION("the clock was set back before the flush") { settled.time -= kHour; }
  SECTION("the clock was set back after the flush") { settled.boot += kHour; }
  const std::string first = t.save(settled);
  CHECK(t.save_after(first) == t.if_supported(expected));
}

TEST_CASE("a change time that is earlier than the recorded one is a change") {
  Trees t;
  const std::string first = t.save(), later = t.new_name();
  put(t.live + "/e", "new");
  PairWriter out(later, first);
  for (PairReader in(t.record); in.next();)
    out.add(in.path(), {in.pair().live, in.pair().saved, in.pair().change_time + kHour});
  REQUIRE(test::ok(out.close()));
  fs::rename(later, t.record);
  CHECK(t.reset(first).empty());
}

TEST_CASE("a record that does not fit causes only copies") {
  Trees t;
  const std::string first = t.save();
  std::string record = files::read(t.record).value();
  Paths expected;
  SECTION("it is from another boot") {
    const std::size_t boot = record.find(files::read("/proc/sys/kernel/random/boot_id").value());
    put(t.record, record.replace(boot, 1, "x"));
  }
  SECTION("it is cut short") {
    put(t.record, record.substr(0, record.size() - 2));
    expected = {"d/file", "d-"};
  }
  SECTION("a release without records has replaced the save") {
    const std::string other = t.new_name();
    REQUIRE(test::ok(copy_tree(first, other, everything)));
    put(other + "/e", "new");
    fs::remove_all(first);
    fs::rename(other, first);
    t.saves.clear();
  }
  SECTION("a saved file is damaged") {
    std::ofstream(first + "/e") << "bad";
    t.saves.clear();
    expected = {"d/file", "d-"};
  }
  const std::string broken = files::read(t.record).value();
  CHECK(t.save_after(first) == t.if_supported(expected));
  put(t.record, broken);
  CHECK(t.reset(first) == t.if_supported(expected));
}

TEST_CASE("a reset fails if it has lost the list of the files that it has left out") {
  Trees t;
  const std::string first = t.save();
  const TreeRestore restore{first, first, t.live, t.record, t.new_name(), t.new_name()};
  REQUIRE(test::ok(restore.copy_changed(everything)));
  for (const fs::path& file : fs::directory_iterator(restore.scratch))
    fs::resize_file(file, fs::file_size(file) - 1);
  CHECK_FALSE(restore.add_unchanged());
}

TEST_CASE("random changes, saves and resets leave exact trees") {
  const std::string paths[] = {"d", "d/file", "d/d", "d/d/e", "d-", "e", "e/file"};
  for (unsigned seed = 0; seed < 3; ++seed) {
    INFO(seed);
    std::mt19937 random(seed);
    Trees t;
    const auto pick = [&] { return t.live + "/" + paths[random() % std::size(paths)]; };
    const auto change = [&] {  // many of these fail
      std::error_code ec;
      const std::string path = pick();
      const auto kind = random() % 8;
      if (kind == 0) fs::remove_all(path, ec);
      if (kind == 1) fs::create_directory(path, ec);
      if (kind == 2) fs::rename(path, pick(), ec);
      if (kind == 3) fs::create_hard_link(path, pick(), ec);
      if (kind >= 4) put(path, fmt::to_string(100 + random() % 900));
    };
    std::vector<std::string> saves = {t.save()};
    for (int step = 0; step < 8; ++step) {
      for (int i = 0; i < 3; ++i) change();
      if (random() % 2 == 0) {
        saves.push_back(t.save());
      } else {
        t.reset(saves[random() % saves.size()], change);
      }
    }
  }
}

}  // namespace skiff::sys::tree_save_test
