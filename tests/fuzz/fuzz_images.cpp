// Fuzzes input from registries and image authors: documents, references, challenges, layers,
// whole archives and user databases; and pull secrets.
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>
#include <zlib.h>

#include <filesystem>

#include "fuzz.hpp"
#include "image/archive.hpp"
#include "image/documents.hpp"
#include "image/gzip.hpp"
#include "image/index.hpp"
#include "image/registry.hpp"
#include "image/tar.hpp"
#include "skiff/lib/base/text.hpp"
#include "spec/users.hpp"

using namespace skiff;
using namespace skiff::runtime;

namespace {

UnpackLimits small_limits() {
  UnpackLimits limits;
  limits.layer_bytes = 1U << 20U;
  return limits;
}

ByteSource in_pieces(std::string_view text, std::size_t size) {
  return [text, size]() mutable -> Result<std::span<const char>> {
    const std::string_view piece = text.substr(0, size);
    text.remove_prefix(piece.size());
    return std::span(piece);
  };
}

// So that mutations of a tar header are not refused at once.
std::string with_checksums(std::string_view text) {
  std::string out(text);
  for (std::size_t at = 0; at + 512 <= out.size(); at += 512) {
    if (out.compare(at + 257, 5, "ustar") != 0) continue;
    out.replace(at + 148, 8, 8, ' ');
    unsigned sum = 0;
    for (const char c : std::string_view(out).substr(at, 512)) sum += static_cast<unsigned char>(c);
    out.replace(at + 148, 7, fmt::format("{:06o}", sum) + '\0');
  }
  return out;
}

std::string list_tar(ByteSource source) {
  TarReader reader(std::move(source));
  for (std::string out;;) {
    const auto entry = reader.next();
    if (!entry || !*entry) return out + (entry ? "end" : "error");
    out += fmt::format("{} {} {}\n", (*entry)->name, (*entry)->link_target, (*entry)->size);
    for (;;) {
      const auto chunk = reader.read();
      if (!chunk) return out + "error";
      if (chunk->bytes.empty()) break;
      SKIFF_ASSERT(chunk->offset >= 0 && std::ssize(chunk->bytes) <= (*entry)->size - chunk->offset,
                   "content is within its file");
      out.append(chunk->bytes.data(), chunk->bytes.size());
    }
  }
}

std::optional<std::string> gunzip(ByteSource source) {
  GzipReader reader(std::move(source));
  for (std::string out; out.size() < (1U << 20U);) {
    const auto part = reader.read();
    if (!part) break;
    if (part->empty()) return out;
    out.append(part->data(), part->size());
  }
  return std::nullopt;
}

std::string gzip(std::string text) {
  z_stream stream{};
  deflateInit2(&stream, Z_BEST_COMPRESSION, Z_DEFLATED, 31, 8, Z_DEFAULT_STRATEGY);
  std::string out(deflateBound(&stream, text.size()), '\0');
  stream.next_in = reinterpret_cast<Bytef*>(text.data());
  stream.avail_in = static_cast<uInt>(text.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  deflate(&stream, Z_FINISH);
  out.resize(stream.total_out);
  deflateEnd(&stream);
  return out;
}

// The image's user on the first line, and then one file that is both passwd and group.
void check_user(std::string_view text) {
  const std::string_view user = next_token(text, '\n');
  if (const auto ids = resolve_user({}, user, text, text)) {
    SKIFF_ASSERT(std::ranges::binary_search(ids->groups, ids->gid), "the primary group is listed");
  }
}

void check_pull_secret(std::string_view text) {
  static const ImageReference image = ImageReference::parse("a.example.com:5000/b/c").value();
  Keyring keyring;
  (void)keyring.add_docker_config_json(text);
  (void)keyring.add_docker_cfg(text);
  (void)keyring.find(image);
}

void unpack(std::string_view text) {
  static const std::string root = [] {
    std::string name = "/tmp/skiff-fuzz-XXXXXX";
    SKIFF_ASSERT(::mkdtemp(name.data()) != nullptr, "a directory to unpack into");
    return name;
  }();
  struct Cleaner {
    ~Cleaner() { std::filesystem::remove_all(root); }
  };
  static const Cleaner cleaner;
  const std::string inside = root + "/layer";
  std::filesystem::create_directory(inside);
  const auto unpacked = unpack_layer(in_pieces(text, text.size()), inside, small_limits());
  if (!unpacked) SKIFF_ASSERT(!unpacked.error().message.empty(), "an error says what is wrong");
  for (const auto& entry : std::filesystem::directory_iterator(root)) {
    SKIFF_ASSERT(entry.path() == inside, "nothing leaves the layer's directory");
  }
  std::filesystem::remove_all(inside);
}

void import(std::string_view text) {
  const int fd = ::memfd_create("archive", MFD_CLOEXEC);
  SKIFF_ASSERT(fd >= 0 && ::write(fd, text.data(), text.size()) >= 0, "a file in memory");
  ::lseek(fd, 0, SEEK_SET);
  auto archive = ImageArchive::open(fd, small_limits(), "amd64");
  if (!archive) SKIFF_ASSERT(!archive.error().message.empty(), "an error says what is wrong");
  ::close(fd);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  (void)parse_config(text);
  (void)parse_docker_manifest(text);
  if (const auto manifest = parse_manifest(text)) {
    (void)choose_platform(manifest->manifests, "amd64");
  }
  if (const auto index = ImageIndex::parse(text)) {
    SKIFF_ASSERT(ImageIndex::parse(index->encode()).has_value(), "a written index is read again");
  }
  if (const auto challenge = parse_challenge(text)) (void)challenge->get("realm");
  if (const auto ref = ImageReference::parse(text)) {
    const auto again = ImageReference::parse(ref->to_string());
    SKIFF_ASSERT(again && again->to_string() == ref->to_string(),
                 "a reference reads back the same");
  }
  check_user(text);
  check_pull_secret(text);
  const bool is_gzip = text.starts_with(kGzipMagic);
  if (is_gzip) {
    SKIFF_ASSERT(gunzip(in_pieces(text, size)) == gunzip(in_pieces(text, 1 + size % 7)),
                 "how bytes arrive does not change what they mean");
  }
  // Files are slow, and most inputs are not archives.
  if (size >= 512 || is_gzip) {
    const std::string archive = size % 8 == 7 ? std::string(text) : with_checksums(text);
    SKIFF_ASSERT(list_tar(in_pieces(archive, size)) == list_tar(in_pieces(archive, 1 + size % 97)),
                 "how bytes arrive does not change what they mean");
    unpack(archive);
    import(archive);
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  const auto entry = [](std::string name, char type, std::string link, std::string body) {
    std::string h(512, '\0');
    const auto put = [&](std::size_t at, std::string_view s) { h.replace(at, s.size(), s); };
    put(0, name);
    put(100, "0000644");
    put(108, "0000000");
    put(116, "0000000");
    put(124, fmt::format("{:011o}", body.size()));
    put(136, "00000000000");
    h[156] = type;
    put(157, link);
    put(257, "ustar");
    put(263, "00");
    body.resize((body.size() + 511) / 512 * 512);
    return with_checksums(h) + body;
  };
  const std::string end(1024, '\0');
  // A path traversal, a link, and a path through that link.
  static const std::string tar =
      entry("../../etc/escape", '0', "", "x") + entry("link", '2', "/tmp", "") +
      entry("link/through", '0', "", "y") + entry("dir/.wh.gone", '0', "", "") +
      entry("manifest.json", '0', "",
            R"([{"Config":"c.json","RepoTags":["a:1"],"Layers":["l.tar"]}])") +
      entry("c.json", '0', "", R"({"rootfs":{"diff_ids":["sha256:00"]}})") + end;
  static const std::string pax =
      entry("x", 'x', "",
            "12 path=a/b\n13 mtime=1.5\n25 SCHILY.xattr.user.a=b\n21 GNU.sparse.size=9\n"
            "26 GNU.sparse.numblocks=1\n22 GNU.sparse.map=4,2\n") +
      entry("a", '0', "", "xy") + end;
  static const std::string sparse =
      entry("x", 'x', "",
            "22 GNU.sparse.major=1\n22 GNU.sparse.minor=0\n25 GNU.sparse.realsize=9\n") +
      entry("a", '0', "", "1\n4\n2\n" + std::string(506, '\0') + "xy") + end;
  static const std::string gnu = entry("f", '0', "", "") + entry("l", 'L', "", "long/name") +
                                 entry("k", 'K', "", "f") + entry("a", '1', "b", "") + end;
  static const std::string compressed = gzip(gnu.substr(0, 700)) + gzip(gnu.substr(700));
  static const std::string_view kSeeds[] = {
      tar,
      pax,
      sparse,
      gnu,
      compressed,
      "app:staff\n# comment\napp:x:+1000:100::/home/app:/bin/sh\nstaff:x:50:root,app\n",
      R"({"auths":{"https://*.example.com:5000/v2/b":{"auth":"YTpi","identitytoken":"t"}}})",
      R"({"architecture":"amd64","os":"linux","config":{"Env":["A=b"],"Entrypoint":["/x"],"Cmd":["y"],)"
      R"("User":"1:2","WorkingDir":"/w","ExposedPorts":{"80/tcp":{}},"StopSignal":"SIGINT"},)"
      R"("rootfs":{"type":"layers","diff_ids":["sha256:)"
      R"(e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"]}})",
      R"({"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[)"
      R"({"mediaType":"application/vnd.oci.image.manifest.v1+json","size":7,"digest":"sha256:)"
      R"(e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",)"
      R"("platform":{"architecture":"amd64","os":"linux"}}]})",
      R"([{"Config":"a.json","RepoTags":["busybox:latest"],"Layers":["b/layer.tar"]}])",
      R"(Bearer realm="http://a/token",service="r",scope="repository:x:pull,push", error=bad)",
      "localhost:5000/library/busybox:1.36@sha256:"
      "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
      R"({"images":[{"id":"sha256:aa","tags":["a:1"],"layers":["bb"]}],"layers":{"bb":3}})",
  };
  return kSeeds;
}
