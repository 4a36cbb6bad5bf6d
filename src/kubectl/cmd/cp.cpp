// kubectl cp: copies files to and from containers, using tar in the container's image.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <fstream>

#include "streams.hpp"
#include "tar.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;

// [[NAMESPACE/]POD:]PATH
struct Place {
  std::string ns;
  std::string pod;
  std::string path;
};

Place parse_place(const std::string& text) {
  Place out;
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos || text.starts_with('/') || text.starts_with('.')) {
    out.path = text;
    return out;
  }
  out.pod = text.substr(0, colon);
  out.path = text.substr(colon + 1);
  if (const std::size_t slash = out.pod.find('/'); slash != std::string::npos) {
    out.ns = out.pod.substr(0, slash);
    out.pod = out.pod.substr(slash + 1);
  }
  return out;
}

std::string base_of(std::string path) {
  while (path.size() > 1 && path.ends_with('/')) path.pop_back();
  return path.substr(path.rfind('/') + 1);
}

// Everything below `root` as an archive, bit by bit; in it `root` is called `name`.
class Packer {
 public:
  Packer(fs::path root, std::string name) {
    std::error_code ec;
    files_.emplace_back(root, name);
    if (!fs::is_directory(root, ec)) return;
    for (const auto& e : fs::recursive_directory_iterator(root, ec)) {
      files_.emplace_back(e.path(), name + "/" + fs::relative(e.path(), root, ec).string());
    }
  }

  std::string next() {
    if (left_ > 0) return more_of_file();
    while (at_ < files_.size()) {
      const auto& [path, name] = files_[at_++];
      struct stat st {};
      if (::stat(path.c_str(), &st) != 0) continue;
      TarEntry e;
      e.name = name;
      e.mode = st.st_mode & 07777U;
      if (S_ISDIR(st.st_mode)) {
        e.type = '5';
        e.name += "/";
        return tar_header(e);
      }
      if (!S_ISREG(st.st_mode)) continue;
      e.size = static_cast<std::uint64_t>(st.st_size);
      in_ = std::ifstream(path, std::ios::binary);
      left_ = e.size;
      padding_ = tar_padding(e.size);
      return tar_header(e);
    }
    return std::exchange(ended_, true) ? std::string() : std::string(1024, '\0');
  }

 private:
  std::string more_of_file() {
    constexpr std::uint64_t kChunk = 64 * 1024;
    std::string out(std::min(left_, kChunk), '\0');
    in_.read(out.data(), static_cast<std::streamsize>(out.size()));  // shortened meanwhile: zeros
    left_ -= out.size();
    if (left_ == 0) out.append(padding_, '\0');
    return out;
  }

  std::vector<std::pair<fs::path, std::string>> files_;
  std::size_t at_ = 0;
  std::ifstream in_;
  std::uint64_t left_ = 0;
  std::size_t padding_ = 0;
  bool ended_ = false;
};

// Writes what `source` holds in the archive to `target`. Links are left out: they could lead what
// follows to anywhere.
class Unpacker {
 public:
  Unpacker(std::string source, fs::path target) : target_(std::move(target)) {
    while (source.starts_with('/')) source.erase(0, 1);
    while (source.ends_with('/')) source.pop_back();
    source_ = std::move(source);
  }
  ~Unpacker() {
    if (fd_ >= 0) ::close(fd_);
  }
  Unpacker(const Unpacker&) = delete;
  Unpacker& operator=(const Unpacker&) = delete;

  Result<void> begin(const TarEntry& e) {
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
    std::string name = e.name;
    while (name.starts_with('/') || name.starts_with("./")) name.erase(0, name[0] == '/' ? 1 : 2);
    if (!name.starts_with(source_)) return {};
    const fs::path rest = name.substr(std::min(name.size(), source_.size() + 1));
    for (const fs::path& part : rest) {
      if (part == "..") return bad_request("the archive holds a path that leaves it: " + e.name);
    }
    const fs::path path = rest.empty() ? target_ : target_ / rest;
    if (e.type != '0' && e.type != '5') {
      std::fprintf(stderr, "warning: skipping symlink: \"%s\" -> \"%s\"\n", path.c_str(),
                   e.link.c_str());
      return {};
    }
    std::error_code ec;
    fs::create_directories(e.type == '5' ? path : path.parent_path(), ec);
    if (e.type == '5') return {};
    fd_ = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, e.mode);
    if (fd_ < 0) return errno_error(errno, "cannot write " + path.string());
    found_ = true;
    return {};
  }

  Result<void> data(std::string_view bytes) {
    while (fd_ >= 0 && !bytes.empty()) {
      const ssize_t n = ::write(fd_, bytes.data(), bytes.size());
      if (n < 0) return errno_error(errno, "cannot write");
      bytes.remove_prefix(static_cast<std::size_t>(n));
    }
    return {};
  }

 private:
  std::string source_;
  fs::path target_;
  int fd_ = -1;
  bool found_ = false;
};

Task<Result<int>> copy_in(Session* s, std::string from, Place to) {
  std::error_code ec;
  if (!fs::exists(from, ec)) co_return bad_request(from + " doesn't exist in local filesystem");
  Output quiet;
  quiet.quiet = true;
  const std::vector<std::string> test = {"test", "-d", to.path};
  const auto directory = co_await run_in_pod(s, to.pod, test, nullptr, &quiet);
  if (!directory) co_return directory.error();
  if (*directory == 0 || to.path.ends_with('/')) to.path += "/" + base_of(fs::absolute(from, ec));
  const std::size_t slash = to.path.rfind('/');
  const std::string above = slash == std::string::npos ? "." : to.path.substr(0, slash + 1);
  auto packer = std::make_shared<Packer>(from, to.path.substr(slash + 1));
  Input input(s->env.executor, [packer] { return packer->next(); });
  Output output;
  const std::vector<std::string> unpack = {"tar", "-xmf", "-", "-C", above};
  co_return co_await run_in_pod(s, to.pod, unpack, &input, &output);
}

Task<Result<int>> copy_out(Session* s, Place from, std::string to) {
  std::error_code ec;
  if (to.ends_with('/') || fs::is_directory(to, ec)) {
    fs::path inside = fs::path(to) / base_of(from.path);
    to = inside.string();
  }
  Unpacker unpacker(from.path, to);
  TarReader reader([&](const TarEntry& e) { return unpacker.begin(e); },
                   [&](std::string_view bytes) { return unpacker.data(bytes); });
  Output output;
  output.text = [&](std::string_view bytes) { return reader.feed(bytes); };
  const std::vector<std::string> pack = {"tar", "cf", "-", from.path};
  co_return co_await run_in_pod(s, from.pod, pack, nullptr, &output);
}

}  // namespace

Task<Result<int>> run_cp(Session* s) {
  if (s->request.words.size() != 2) co_return bad_request("source and destination are required");
  const Place from = parse_place(s->request.words[0]);
  const Place to = parse_place(s->request.words[1]);
  if (from.pod.empty() == to.pod.empty()) {
    co_return bad_request("one of src or dest must be a local file specification");
  }
  const Place& there = from.pod.empty() ? to : from;
  if (there.path.empty()) co_return bad_request("filepath can not be empty");
  if (!there.ns.empty()) s->ns = there.ns;
  SKIFF_CO_CHECK(co_await choose_container(s, there.pod));
  if (from.pod.empty()) co_return co_await copy_in(s, from.path, to);
  co_return co_await copy_out(s, from, to.path);
}

}  // namespace skiff::kubectl
