// Tests that archives keep a tree, and cannot write outside their target.
#include "skiff/features/backup/tree_archive.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "support/fixture.hpp"

namespace skiff::backup::tree_archive_test {
namespace {

namespace fs = std::filesystem;

void write_at(const std::string& path, off_t offset, const std::string& text, off_t size) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  REQUIRE(::pwrite(fd.get(), text.data(), text.size(), offset) == std::ssize(text));
  REQUIRE(::ftruncate(fd.get(), size) == 0);
}

TEST_CASE("an export keeps holes without storing them") {
  const test::Directory dir;
  fs::create_directory(dir.path + "/from");
  const std::string odd = "/\xff" + std::string(200, 'n');
  write_at(dir.path + "/from/hole", 0, "", 1 << 20);
  write_at(dir.path + "/from" + odd, 100'000, "middle", 1 << 20);
  write_at(dir.path + "/from/tail", 100'000, "end", 100'003);
  write_at(dir.path + "/from/huge", 5, "start", off_t{1} << 36);
  files::AtomicFile file(dir.path + "/export");
  REQUIRE(test::ok(file.open()));
  const auto all = [](const sys::TreeEntry&) { return sys::Transfer::copy; };
  REQUIRE(test::ok(write_archive(dir.path + "/from", all, file.fd())));
  const UniqueFd in(::open(file.temporary_path().c_str(), O_RDONLY | O_CLOEXEC));
  const auto admit = [](sys::TreeEntry&) { return true; };
  REQUIRE(test::ok(extract_archive(in.get(), dir.path + "/to", admit, nullptr)));
  for (const std::string& name : {std::string("/hole"), std::string("/tail"), odd}) {
    CHECK((files::read_or_empty(dir.path + "/to" + name) ==
           files::read(dir.path + "/from" + name).value()));
  }
  struct stat status {};
  REQUIRE(::stat((dir.path + "/to/huge").c_str(), &status) == 0);
  CHECK(status.st_size == off_t{1} << 36);
  CHECK(status.st_blocks < 1000);
}

TEST_CASE("extents stay few, and still cover their ranges") {
  Extents extents;
  constexpr off_t kStep = 2 * Extents::kBlockBytes;
  constexpr off_t kCount = 40'000;
  for (off_t i = 0; i < kCount; ++i) extents.add({i * kStep, i * kStep + 1});
  extents.add({2 * kCount * kStep, 2 * kCount * kStep + 1});
  REQUIRE(extents.ranges().size() == 2);
  CHECK(extents.ranges()[0].begin == 0);
  CHECK(extents.ranges()[0].end == (kCount - 1) * kStep + 1);
}

struct MemoryArchive {
  // Returns the first entry.
  sys::TreeEntry reopen() {
    REQUIRE(test::ok(writer->close()));
    auto source = [rest = std::string_view(bytes)]() mutable -> Result<std::string_view> {
      return std::exchange(rest, {});
    };
    reader = ArchiveReader::open(source, Compression::none).value();
    return reader->next().value().value();
  }
  Result<void> append(std::string_view more) {
    bytes += more;
    return {};
  }

  std::string bytes;
  std::unique_ptr<ArchiveWriter> writer =
      ArchiveWriter::open(std::bind_front(&MemoryArchive::append, this), Compression::none).value();
  std::unique_ptr<ArchiveReader> reader;
};

TEST_CASE("an archive keeps the names of extended attributes") {
  sys::TreeEntry entry{.path = "file", .mode = S_IFREG};
  entry.xattrs = {{"user.a b", "1"}, {"user.a=%3D", ""}, {"user." + std::string(250, '\xff'), "3"}};
  MemoryArchive archive;
  REQUIRE(test::ok(archive.writer->add_text(entry, "")));
  CHECK((archive.reopen().xattrs == entry.xattrs));
}

TEST_CASE("an unsupported attribute is left out, unless overlayfs needs it") {
  const test::Directory dir;
  sys::TreeWriter writer = sys::TreeWriter::open(dir.path).value();
  const auto add = [&](std::string name, const std::string& key) {
    sys::TreeEntry entry{
        .path = std::move(name), .mode = S_IFREG | 0640, .uid = ::geteuid(), .gid = ::getegid()};
    entry.xattrs[key] = "value";
    return writer.add(entry, [](int) { return Result<void>(); });
  };
  CHECK(test::ok(add("file", "otherfs.compression")));
  CHECK(fs::status(dir.path + "/file").permissions() == fs::perms(0640));
  CHECK_FALSE(add("layer", "user.overlay." + std::string(300, 'x')).has_value());
}

TEST_CASE("an archive goes on after a huge hole, and after a file that is unreadable") {
  constexpr off_t kBlock = Extents::kBlockBytes;
  for (const off_t hole : {off_t{0}, kBlock, off_t{1} << 45}) {
    for (const int readable : {0, 1, 2}) {
      INFO(hole << " " << readable);
      Extents extents;
      extents.add({hole, hole + kBlock});
      extents.add({hole + 2 * kBlock, hole + 3 * kBlock});
      int reads = 0;
      const auto read = [&](off_t, std::span<char>) -> Result<void> {
        if (reads++ < readable) return {};
        return errno_error(EIO, "failed to read");
      };
      MemoryArchive archive;
      const sys::TreeEntry entry{.path = "first", .mode = S_IFREG, .size = hole + 4 * kBlock};
      CHECK(archive.writer->add_extents(entry, extents, read).has_value() == (readable == 2));
      REQUIRE(test::ok(archive.writer->add_text({.path = "next", .mode = S_IFREG}, "text")));
      CHECK(archive.reopen().size == entry.size);
      CHECK(archive.reader->next().value().value().path == "next");
      CHECK(archive.reader->read().value() == "text");
    }
  }
}

}  // namespace
}  // namespace skiff::backup::tree_archive_test
