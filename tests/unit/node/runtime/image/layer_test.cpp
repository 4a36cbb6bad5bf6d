#include "image/layer.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <zstd.h>

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "fixture.hpp"
#include "image/digest.hpp"
#include "image/disk.hpp"
#include "image/extract.hpp"
#include "image/layer_checksums.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/layers.hpp"
#include "support/source_path.hpp"

namespace layer_test {

using namespace skiff;
using namespace skiff::runtime;
namespace fs = std::filesystem;

namespace {

Result<UnpackedLayer> unpack(const std::string& bytes, const fs::path& to,
                             UnpackLimits limits = {}) {
  std::size_t at = 0;
  const ByteSource source = [&]() -> Result<std::span<const char>> {
    const std::size_t n = std::min<std::size_t>(1000, bytes.size() - at);
    at += n;
    return std::span<const char>(bytes.data() + at - n, n);
  };
  return unpack_layer(source, to.string(), limits);
}

std::string text_of(const fs::path& path) {
  std::ifstream file(path);
  return {std::istreambuf_iterator<char>(file), {}};
}

struct stat lstat_of(const fs::path& path) {
  struct stat s {};
  ::lstat(path.c_str(), &s);
  return s;
}

// In the form of tests/upstream/go/layers.
std::string list_entries(const fs::path& layer) {
  std::vector<std::string> entries;
  for (const fs::path& path : fs::directory_iterator(layer)) {
    if (path.filename() == "first") continue;
    const struct stat st = lstat_of(path);
    std::string kind = S_ISDIR(st.st_mode) ? "dir" : "pipe", content;
    if (S_ISREG(st.st_mode)) std::tie(kind, content) = std::pair("file", text_of(path));
    if (S_ISLNK(st.st_mode)) std::tie(kind, content) = std::pair("link", fs::read_symlink(path));
    char attribute[16] = {};
    ::lgetxattr(path.c_str(), "user.a", attribute, sizeof attribute - 1);
    entries.push_back(fmt::format("\"/{}\" {} {:o} {}.{} {:.8} {}@{}:{}", path.filename().string(),
                                  kind, st.st_mode & 07777, st.st_mtim.tv_sec, st.st_mtim.tv_nsec,
                                  sha256_hex(content), attribute, st.st_uid, st.st_gid));
  }
  std::ranges::sort(entries);
  return join(entries, ";");
}

}  // namespace

TEST_CASE("layers are read as in Go") {
  if (!can_set_owners()) SKIP("needs root: owners");
  const char* other = std::getenv("SKIFF_LAYERS");
  std::ifstream in(other ? other
                         : test::source_path("tests/unit/node/runtime/image/testdata/layers.txt"));
  int number = 0;
  for (std::string line; std::getline(in, line); ++number) {
    std::string_view fields = line;
    const std::string oddity(next_token(fields, '|'));
    const Scratch to;
    const auto layer = unpack(*base64_decode(next_token(fields, '|')), to.path);
    const std::string cause = layer ? "" : layer.error().message;
    CAPTURE(number, oddity, cause);
    CHECK((layer ? list_entries(to.path) : "refused") == std::string(fields));
  }
  CHECK(number > 0);
}

TEST_CASE("untrusted paths") {
  struct Case {
    std::string path, clean;
  };
  for (const auto& c : {Case{"a/b", "a/b"},
                        {"./a//b/", "a/b"},
                        {"/etc/passwd", "etc/passwd"},
                        {"a/../b", "b"},
                        {"../a", "a"},
                        {"a/../../b", "b"},
                        {"..", ""},
                        {"", ""},
                        {"./", ""},
                        {"/", ""}}) {
    CAPTURE(c.path);
    CHECK(*clean_path(c.path) == c.clean);
  }
  for (const auto& bad : {std::string("a\0b", 3), std::string(5000, 'a'), std::string(300, 'x')}) {
    CAPTURE(bad);
    CHECK(clean_path(bad).error().code == Code::invalid);
  }
}

TEST_CASE("plain and compressed layers are unpacked with their digests") {
  const std::vector<Entry> entries{{"bin", 'd', "", 0755},
                                   {"bin/tool", 'f', "#!", 04755},
                                   {"bin/link", 'l', "/bin/tool"},
                                   {"bin/twin", 'h', "bin/tool", 04755},
                                   {"données/é", 'f', "é"},
                                   {"fifo", 'p', ""},
                                   {"null", 'c', ""}};
  const std::string tar = tar_of(entries), compressed = tar_of(entries, true);
  for (const auto* bytes : {&tar, &compressed}) {
    const Scratch to;
    const auto layer = unpack(*bytes, to.path);
    REQUIRE(layer.has_value());
    if (bytes == &tar) CHECK(layer->diff_id == sha256_hex(tar));
    CHECK(layer->size == 2 + std::string("é").size());
    CHECK(text_of(to.path / "bin/tool") == "#!");
    CHECK((lstat_of(to.path / "bin/tool").st_mode & 07777) == 04755);
    CHECK(lstat_of(to.path / "bin/tool").st_mtime == 1'000'000'000);
    CHECK(lstat_of(to.path / "bin").st_mtime == 1'000'000'000);
    CHECK(fs::read_symlink(to.path / "bin/link") == "/bin/tool");
    CHECK(lstat_of(to.path / "bin/twin").st_ino == lstat_of(to.path / "bin/tool").st_ino);
    CHECK(text_of(to.path / "données/é") == "é");
    CHECK(S_ISFIFO(lstat_of(to.path / "fifo").st_mode));
    CHECK_FALSE(fs::exists(to.path / "null"));  // device 1:1 is not allowed
  }
}

TEST_CASE("archive entries cannot escape the layer") {
  const Scratch outside;
  const std::string out = outside.path.string();
  struct Case {
    const char* what;
    std::vector<Entry> entries;
    bool refused;
  };
  const std::vector<Case> cases{
      {"climbing", {{"../../../../../.." + out + "/evil", 'f', "x"}}, false},
      {"absolute link as parent", {{"d", 'l', out}, {"d/evil", 'f', "x"}}, false},
      {"relative link as parent",
       {{"d", 'l', "../../../../../.." + out}, {"d/evil", 'f', "x"}},
       false},
      {"link replaced by directory",
       {{"d", 'l', out}, {"d", 'd', ""}, {"d/evil", 'f', "x"}},
       false},
      {"file over a link", {{"evil", 'l', out + "/evil"}, {"evil", 'f', "x"}}, false},
      {"hard link through a link", {{"d", 'l', "/etc"}, {"twin", 'h', "d/passwd"}}, true},
      {"whiteout climbing", {{".wh...", 'f', ""}}, true},
      {"root is a file", {{"/", 'f', "x"}}, false},
      {"loop of links", {{"a", 'l', "b"}, {"b", 'l', "a"}, {"a/evil", 'f', "x"}}, true},
  };
  for (const auto& c : cases) {
    CAPTURE(c.what);
    const Scratch to;
    const auto layer = unpack(tar_of(c.entries), to.path);
    if (c.refused) CHECK_FALSE(layer.has_value());
    CHECK_FALSE(fs::exists(outside.path / "evil"));
    CHECK(fs::is_empty(outside.path));
  }
  CHECK(fs::exists("/etc/passwd"));
}

TEST_CASE("whiteouts take overlayfs's form") {
  if (::geteuid() != 0) SKIP("needs root: trusted xattrs");
  const Scratch to;
  const auto layer = unpack(tar_of({{"a/.wh.gone", 'f', ""},
                                    {"b/.wh..wh..opq", 'f', ""},
                                    {"b/kept", 'f', "x"},
                                    {"c/.wh.back", 'f', ""},
                                    {"c/back", 'd', "", 0755},
                                    {"d/.wh..wh.plnk", 'f', ""}}),
                            to.path);
  REQUIRE(layer.has_value());
  const auto gone = lstat_of(to.path / "a/gone");
  CHECK(S_ISCHR(gone.st_mode));
  CHECK(gone.st_rdev == 0);
  char value[4] = {};
  CHECK(::getxattr((to.path / "b").c_str(), "trusted.overlay.opaque", value, sizeof value) == 1);
  CHECK(value[0] == 'y');
  CHECK(fs::exists(to.path / "b/kept"));
  // A directory removed and recreated in one layer hides the lower layers' content.
  CHECK(fs::is_directory(to.path / "c/back"));
  CHECK(::getxattr((to.path / "c/back").c_str(), "trusted.overlay.opaque", value, sizeof value) ==
        1);
  CHECK_FALSE(fs::exists(to.path / "d/.wh..wh.plnk"));
}

TEST_CASE("a layer keeps its meaning and its checksums with marker files") {
  if (::geteuid() != 0) SKIP("needs root: trusted xattrs");
  const Scratch lower, native, marked;
  REQUIRE(unpack(tar_of({{"l/a/gone"}, {"l/a/kept"}, {"l/b/old"}, {"l/c/old"}}), lower.path)
              .has_value());
  REQUIRE(unpack(tar_of({{"l/a/.wh.gone"}, {"l/b/.wh..wh..opq"}, {"l/.wh.c"}, {"l/c/new"}}),
                 native.path)
              .has_value());
  auto writer = sys::TreeWriter::open(marked.path);
  MarkerConverter converter;
  const auto convert = [&](const sys::TreeEntry& entry, int) -> Result<void> {
    using enum MarkerConverter::Part;
    for (const auto& one : converter.convert(entry, entry.path == "l" ? root : content))
      SKIFF_CHECK(writer->add(one, [](int) { return Result<void>(); }));
    return {};
  };
  REQUIRE(sys::walk_tree(
              native.path, [](const auto&) { return sys::Transfer::copy; }, convert)
              .has_value());
  REQUIRE(writer->finish().has_value());
  const std::string layer = marked.path / "l";
  CHECK(has_marker_files({layer}));
  MergedView view({lower.path / "l", layer});
  for (const char* path : {"/a/kept", "/c/new"}) CHECK(view.entry(path).type == S_IFREG);
  for (const char* path : {"/a/gone", "/a/.wh.gone", "/b/old", "/c/old"})
    CHECK(view.entry(path).type == 0);
  const std::string sums = layer_checksums(native.path / "l", LayerCheck::content).encode();
  CHECK(layer_checksums(layer, LayerCheck::content).encode() == sums);
  for (const char* lost : {"/a/.wh.gone", "/b/.wh..wh.opaque", "/.wh..wh.skiff-markers"}) {
    fs::rename(layer + lost, marked.path / "lost");
    CHECK(layer_checksums(layer, LayerCheck::content).encode() != sums);
    fs::rename(marked.path / "lost", layer + lost);
  }
}

TEST_CASE("later archive entries replace earlier ones") {
  const Scratch to;
  const auto layer = unpack(tar_of({{"x", 'd', "", 0755},
                                    {"x/y", 'f', "1"},
                                    {"x", 'f', "file"},
                                    {"z", 'f', "1"},
                                    {"z", 'd', "", 0750},
                                    {"z/w", 'f', "2"}}),
                            to.path);
  REQUIRE(layer.has_value());
  CHECK(text_of(to.path / "x") == "file");
  CHECK(text_of(to.path / "z/w") == "2");
  CHECK((lstat_of(to.path / "z").st_mode & 07777) == 0750);
}

TEST_CASE("a hard link above the root leads to a file of the image") {
  const Scratch lower, upper;
  REQUIRE(unpack(tar_of({{"../etc/passwd", 'f', "own"}}), lower.path).has_value());
  REQUIRE(unpack(tar_of({{"twin", 'h', "../../../../../../etc/passwd"}}), upper.path).has_value());
  CHECK(*lower_links({lower.path}, upper.path) == LinkList{{"twin", lower.path / "etc/passwd"}});
}

TEST_CASE("a layer that exceeds the disk is not called corrupt") {
  const std::string big(3'000'000, 'a');
  UnpackLimits small;
  small.layer_bytes = 1'000'000;
  for (const auto& bytes :
       {tar_of({{"a", 'f', big}}), tar_of({{"a", 'f', big}}, true), tar_of({{"a"}}) + big}) {
    const Scratch to;
    CHECK(unpack(bytes, to.path, small).error().reason == ErrorReason::from_errno(ENOSPC));
  }
}

TEST_CASE("zstd layers may have large windows, and skippable frames") {
  const std::string tar = tar_of({{"a", 'f', std::string(1'000'000, 'a')}});
  std::string frame(tar.size(), '\0');
  frame.resize(ZSTD_compress(frame.data(), frame.size(), tar.data(), tar.size(), 1));
  // A frame with a window of 256 MiB, and one raw block of one byte.
  const std::string wide("\x28\xb5\x2f\xfd\x00\x90\x09\x00\x00\x00", 10);
  const std::string skippable("\x5a\x2a\x4d\x18\x01\x00\x00\x00?", 9);
  const Scratch to;
  const auto layer = unpack(skippable + frame + wide + skippable, to.path);
  REQUIRE(layer.has_value());
  CHECK(layer->diff_id == sha256_hex(tar + '\0'));
  for (const auto& damaged : {frame.substr(0, frame.size() - 1), frame + "trailing"})
    CHECK(unpack(damaged, Scratch().path).error().code == Code::invalid);
}

TEST_CASE("the list of inherited directories is bounded") {
  const Scratch lower, upper;
  std::string parent;
  while (parent.size() < 3500) parent += std::string(250, 'p') + "/";
  const auto add = [&](int first, int last) {
    for (int i = first; i < last; ++i) {
      const std::string path = parent + std::to_string(i);
      fs::create_directories(lower.path / path);
      fs::permissions(lower.path / path, fs::perms::owner_all);
      fs::create_directories(upper.path / path);
      const UniqueFd implicit(::open((upper.path / path).c_str(), O_RDONLY | O_CLOEXEC));
      if (!set_layer_flag(implicit.get(), kImplicitFlag)) SKIP("no extended attributes");
    }
    return inherited_directories({lower.path, upper.path});
  };
  const auto few = add(0, 10);
  REQUIRE(few.has_value());
  CHECK(std::ranges::count(*few, 0700U, [](const auto& each) { return each.second.mode; }) >= 10);
  CHECK(few->size() == 1 + 14 + 10);  // each once, with its parents
  const auto many = add(10, 5000);
  REQUIRE_FALSE(many.has_value());
  CHECK(many.error().code == Code::invalid);
}

TEST_CASE("damaged layers are refused") {
  const std::string good = tar_of({{"a", 'f', std::string(5000, 'x')}}, true);
  for (const auto& bytes : {good.substr(0, good.size() / 2),
                            std::string("not a tar at all, nor anything "
                                        "else that could be one"),
                            std::string(2000, '\x7f')}) {
    const Scratch to;
    CHECK_FALSE(unpack(bytes, to.path).has_value());
  }
  const Scratch to;
  const auto empty = unpack("", to.path);
  REQUIRE(empty.has_value());
  CHECK(empty->diff_id == sha256_hex(""));
}

}  // namespace layer_test
