#include "skiff/program/daemon/kept_files.hpp"

#include <unistd.h>

#include <algorithm>
#include <map>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::daemon {
namespace {

// `pki` may be on another device, and `damaged` has databases, which the keys decrypt.
std::string kept_directory(const std::string& data_dir, std::string_view name) {
  return data_dir + (is_secret_file(name) ? "/pki/.damaged" : "/damaged/files");
}

std::string kept_name(std::string_view name) {
  std::string out(name);
  std::ranges::replace(out, '/', '-');
  return out;
}

// The versions of one file that are kept for one reason. They are numbered from 1.
class KeptSeries {
 public:
  KeptSeries(const std::string& data_dir, std::string_view name, Kept reason)
      : directory_(kept_directory(data_dir, name)), prefix_(kept_name(name) + ".") {
    if (reason == Kept::replaced) prefix_ += "replaced.";
    if (reason == Kept::renewed) prefix_ += "renewed.";
    for (const std::string& entry : files::list_or_empty(directory_)) {
      if (!entry.starts_with(prefix_)) continue;
      if (const auto number = parse_integer(std::string_view(entry).substr(prefix_.size())))
        paths_[*number] = directory_ + "/" + entry;
    }
  }

  Result<std::string> add_text(std::string_view text) const {
    for (const auto& [number, path] : paths_) {
      if (const Result<std::string> kept = files::read(path); kept && *kept == text) return path;
    }
    SKIFF_CHECK(files::write_private(next_path(), text));
    return finish();
  }

  Result<std::string> add_link(const std::string& path) const {
    SKIFF_CHECK(files::make_private_directory(directory_));
    if (::link(path.c_str(), next_path().c_str()) != 0)
      return errno_error(errno, "failed to keep " + path);
    return finish();
  }

  std::vector<std::string> texts() const {
    std::vector<std::string> out;
    out.reserve(paths_.size());
    for (const auto& [number, path] : paths_) out.push_back(files::read_or_empty(path));
    return out;
  }

 private:
  std::string next_path() const {
    const std::int64_t last = paths_.empty() ? 0 : paths_.rbegin()->first;
    return fmt::format("{}/{}{}", directory_, prefix_, last + 1);
  }

  // Call once next_path() exists, and returns that.
  std::string finish() const {
    constexpr std::size_t kFirst = 2, kLast = 6;
    std::size_t position = 0;
    for (const auto& [number, path] : paths_) {
      if (++position > kFirst && position + kLast <= paths_.size() + 1) ::unlink(path.c_str());
    }
    log::info("scrubber", "kept a version of a file", {{"path", next_path()}});
    return next_path();
  }

  std::string directory_, prefix_;
  std::map<std::int64_t, std::string> paths_;  // by number
};

}  // namespace

bool is_secret_file(std::string_view name) {
  return name.starts_with("pki/") || name.starts_with("kubeconfig");
}

Result<std::string> keep_text(const std::string& data_dir, std::string_view name,
                              std::string_view text, Kept reason) {
  return KeptSeries(data_dir, name, reason).add_text(text);
}

Result<std::string> keep_file(const std::string& data_dir, std::string_view name,
                              const std::string& path, Kept reason) {
  const Result<std::string> text = files::read(path);
  if (!text && text.error().code == Code::not_found) return text.error();
  const KeptSeries series(data_dir, name, reason);
  if (Result<std::string> kept = text ? series.add_text(*text) : text) return kept;
  return series.add_link(path);
}

std::vector<std::string> read_kept_files(const std::string& data_dir, std::string_view name,
                                         Kept reason) {
  return KeptSeries(data_dir, name, reason).texts();
}

void discard_kept_files(const std::string& data_dir, std::string_view name) {
  const std::string directory = kept_directory(data_dir, name);
  for (const std::string& entry : files::list_or_empty(directory)) {
    if (entry.starts_with(kept_name(name))) ::unlink((directory + "/" + entry).c_str());
  }
}

}  // namespace skiff::daemon
