// Tests the copy of trees that change, and the extraction of a snapshot's volumes.
#include "live_trees.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <random>

#include "data_archive.hpp"
#include "restored_data.hpp"
#include "skiff/lib/base/files.hpp"
#include "support/fixture.hpp"

namespace skiff::backup::live_trees_test {
namespace {

namespace fs = std::filesystem;

ByteSink append_to(std::string& out) {
  return [&out](std::string_view bytes) {
    out += bytes;
    return Result<void>();
  };
}

ByteSource source_of(std::string_view bytes) {
  return [bytes]() mutable -> Result<std::string_view> { return std::exchange(bytes, {}); };
}

// Everything that a copy must keep, by path.
std::map<std::string, std::string> describe(const std::string& root) {
  std::map<std::string, std::string> out;
  const auto visit = [&](const sys::TreeEntry& e, int) {
    const std::string content = S_ISREG(e.mode) ? files::read(root + "/" + e.path).value() : "";
    out[e.path] = fmt::format("{:o} {}.{} {} {} {} {}", e.mode, e.modified.tv_sec,
                              e.modified.tv_nsec, e.link_target, e.hard_link_target, content.size(),
                              std::hash<std::string>()(content));
    return Result<void>();
  };
  const auto all = [](const sys::TreeEntry&) { return sys::Transfer::copy; };
  REQUIRE(test::ok(sys::walk_tree(root, all, visit)));
  return out;
}

// Most of these fail, for example in a directory that does not exist.
void change_at_random(std::mt19937& random, const std::string& root) {
  static const std::string kPaths[] = {
      "a", "a/a", "a/b", "a-", "a.b", "b", "b/a", std::string(200, 'c'), "d"};
  const auto pick = [&] { return root + "/" + kPaths[random() % std::size(kPaths)]; };
  const std::string path = pick();
  const auto offset = static_cast<off_t>(random() % 200'000);
  const std::string bytes(random() % 50'000, static_cast<char>(random() % 3));
  const auto open = [&] {
    return UniqueFd(::open(path.c_str(), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0640));
  };
  std::error_code ec;
  switch (random() % 12) {
    case 0:
      return (void)fs::remove_all(path, ec);
    case 1:
      return (void)fs::create_directory(path, ec);
    case 2:
      return fs::rename(path, pick(), ec);
    case 3:
      if (fs::is_regular_file(fs::symlink_status(path, ec))) fs::create_hard_link(path, pick(), ec);
      return;
    case 4:
      return fs::create_symlink("nowhere", path, ec);
    case 5:
      return (void)!::ftruncate(open().get(), offset);
    case 6:
      return (void)::fallocate(open().get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                               50'000);
    default:
      return (void)!::pwrite(open().get(), bytes.data(), bytes.size(), offset);
  }
}

struct Copy {
  explicit Copy(Proceed proceed = [] { return Result<void>(); }) : proceed(std::move(proceed)) {
    fs::create_directories(volume);
  }
  void write_first() {
    const auto writer = ArchiveWriter::open(append_to(first), Compression::none);
    auto written = LiveTreeCopy::write_first({"v", volume}, "", **writer, proceed);
    REQUIRE(test::ok(written));
    REQUIRE(test::ok((*writer)->close()));
    copy.emplace(std::move(*written));
  }
  // Returns the size of the changes.
  std::uint64_t check_restore() {
    const auto changes = copy->write_changes(start_watching_writes(), proceed);
    REQUIRE(test::ok(changes));
    CHECK(changes->is_settled);
    auto out = LiveTreeExtractor::create(dir.path + "/to", dir.path + "/first");
    const auto reader = ArchiveReader::open(source_of(first), Compression::none);
    while (const auto entry = (*reader)->next().value())
      REQUIRE(test::ok(out->add_first(*entry, **reader)));
    REQUIRE(test::ok(out->add_changes(read_from(changes->archive.fd(), "changes"))));
    CHECK(describe(dir.path + "/to") == describe(dir.path + "/from"));
    return changes->archive.size();
  }

  test::Directory dir;
  std::string volume = dir.path + "/from/v";
  Proceed proceed;
  std::string first;
  std::optional<LiveTreeCopy> copy;
};

TEST_CASE("a tree that changes during its first copy is restored as it was at the end") {
  for (unsigned seed = 0; seed < 12; ++seed) {
    INFO(seed);
    std::mt19937 random(seed);
    Copy c;
    const auto change = [&](int count) {
      for (int i = 0; i < count; ++i) change_at_random(random, c.volume);
    };
    change(40);
    c.proceed = [&] {
      if (!c.copy) change(1);
      return Result<void>();
    };
    c.write_first();
    change(10);
    c.check_restore();
  }
}

TEST_CASE("the changes of a tree have only the blocks that were written, also through mmap") {
  Copy c;
  constexpr std::size_t kSize = 1U << 20U;
  REQUIRE(test::ok(files::write_private(c.volume + "/file", std::string(kSize, 'x'))));
  const UniqueFd fd(::open((c.volume + "/file").c_str(), O_RDWR | O_CLOEXEC));
  auto* mapped = static_cast<char*>(::mmap(nullptr, kSize, PROT_WRITE, MAP_SHARED, fd.get(), 0));
  mapped[500'000] = 'y';
  c.write_first();
  mapped[500'000] = 'z';
  CHECK(c.check_restore() < 2 * Extents::kBlockBytes);
  ::munmap(mapped, kSize);
}

TEST_CASE("a tree that is written to during the second pass is reported") {
  Copy c;
  const std::string file = c.volume + "/file";
  REQUIRE(test::ok(files::write_private(file, "text")));
  c.proceed = [&] {
    fs::resize_file(file, fs::file_size(file) + 1);
    return Result<void>();
  };
  c.write_first();
  CHECK_FALSE(c.copy->write_changes(start_watching_writes(), c.proceed).value().is_settled);
}

TEST_CASE("a rename that hides a file from the second pass is reported") {
  Copy c;
  for (const char* name : {"/a", "/b"})
    REQUIRE(test::ok(files::write_private(c.volume + name, "text")));
  c.proceed = [&] {
    if (c.copy) (void)::rename((c.volume + "/b").c_str(), (c.volume + "/c").c_str());
    return Result<void>();
  };
  c.write_first();
  CHECK_FALSE(c.copy->write_changes(start_watching_writes(), c.proceed).value().is_settled);
}

std::string archive_of(const std::vector<sys::TreeEntry>& entries,
                       const std::string& changes = "") {
  std::string out;
  const auto writer =
      ArchiveWriter::open(append_to(out), changes.empty() ? Compression::none : Compression::zstd);
  for (const sys::TreeEntry& entry : entries) {
    const bool is_file = S_ISREG(entry.mode) && entry.hard_link_target.empty();
    REQUIRE(test::ok((*writer)->add_text(entry, is_file ? "written" : "")));
  }
  if (!changes.empty())
    REQUIRE(test::ok((*writer)->add_text({.path = "changes/0.tar", .mode = S_IFREG}, changes)));
  REQUIRE(test::ok((*writer)->close()));
  return out;
}

TEST_CASE("a snapshot's volumes and images cannot be written outside their directories") {
  const test::Directory dir;
  const std::string outside = dir.path + "/outside", data = dir.path + "/data";
  REQUIRE(test::ok(files::write_private(outside + "/file", "mine")));
  fs::create_directory(data);
  const auto before = describe(outside);
  const auto entry = [](std::string path, mode_t type, std::string link = "") {
    sys::TreeEntry out{
        .path = std::move(path), .mode = type | 0700, .uid = ::geteuid(), .gid = ::getegid()};
    (type == S_IFLNK ? out.link_target : out.hard_link_target) = std::move(link);
    return out;
  };
  using Entries = std::vector<sys::TreeEntry>;
  const auto root = entry("v", S_IFDIR), first_root = entry("volumes/v", S_IFDIR);
  const std::pair<Entries, Entries> cases[] = {
      {{entry("volumes/../../../../outside/new", S_IFREG)}, {}},
      {{entry(outside + "/new", S_IFREG)}, {}},
      {{entry("pki/ca.key", S_IFREG)}, {}},
      {{entry("images/layers", S_IFLNK, outside)}, {}},
      {{first_root, entry("volumes/v/l", S_IFLNK, outside), entry("volumes/v/l/new", S_IFREG)}, {}},
      {{first_root}, {root, entry("v/l", S_IFLNK, outside), entry("v/l/file", S_IFREG)}},
      {{first_root}, {root, entry("v/l", S_IFLNK, outside + "/file"), entry("v/l", S_IFREG)}},
      {{first_root}, {root, entry("v/h", S_IFREG, outside + "/file")}},
      {{first_root}, {root, entry("v/../../../../../outside/file", S_IFREG)}}};
  for (const auto& [first, changes] : cases) {
    INFO(first.back().path << " " << (changes.empty() ? "" : changes.back().path));
    const std::string archive = archive_of(first, archive_of(changes));
    CHECK_FALSE(RestoredData(data, data + "/storage").extract(source_of(archive)).has_value());
    CHECK(describe(outside) == before);
    CHECK(fs::is_empty(data));
  }
  const std::string valid = archive_of({first_root}, archive_of({root, entry("v/f", S_IFREG)}));
  CHECK(test::ok(RestoredData(data, data + "/storage").extract(source_of(valid))));
}

TEST_CASE("the check of a snapshot's data reads the changes of each volume") {
  const sys::TreeEntry root{.path = "v", .mode = S_IFDIR}, file{.path = "v/f", .mode = S_IFREG};
  const std::string changes = archive_of({root, file});
  CHECK(check_data_archive(source_of(archive_of({}, changes))).value() ==
        std::set<std::string>{"v"});
  const std::string cut = changes.substr(0, changes.find("written") + 1);
  CHECK_FALSE(check_data_archive(source_of(archive_of({}, cut))).has_value());
}

}  // namespace
}  // namespace skiff::backup::live_trees_test
