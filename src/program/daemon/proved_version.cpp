#include "proved_version.hpp"

#include <unistd.h>

#include <map>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/kept_files.hpp"

namespace skiff::daemon {
namespace {

struct ProvedTexts {
  ThreadMutex mutex;
  std::map<std::string, std::optional<std::string>> by_path;
};

ProvedTexts& proved_texts() {
  static ProvedTexts texts;
  return texts;
}

}  // namespace

ProvedVersion::ProvedVersion(std::string data_dir, const ProtectedFile& file)
    : lock_(proved_texts().mutex),
      data_dir_(std::move(data_dir)),
      file_(file),
      in_memory_(proved_texts().by_path[file.path_in(data_dir_)]) {}

std::optional<std::string> ProvedVersion::read() const {
  if (in_memory_) return in_memory_;
  const Result<std::string> copy = read_copy(file_.copy_in(data_dir_));
  return copy ? std::optional(*copy) : std::nullopt;
}

Result<void> ProvedVersion::retire() const {
  if (const Result<std::string> copy = read_copy(file_.copy_in(data_dir_)))
    SKIFF_CHECK(keep_text(data_dir_, file_.name, *copy, Kept::replaced));
  erase();
  return {};
}

void ProvedVersion::erase() const {
  const std::string copy = file_.copy_in(data_dir_);
  if (cmdutil::path_exists(copy)) ::unlink(copy.c_str());
  in_memory_.reset();
}

Result<void> write_listed_file(const std::string& data_dir, const ProtectedFile& file,
                               std::string_view text) {
  const bool is_public =
      file.name.ends_with(".crt") || file.format == ProtectedFile::Format::cluster_id;
  return (is_public ? files::write_public : files::write_private)(file.path_in(data_dir), text);
}

std::string with_record_checksum(const ProtectedFile& file, std::string_view text) {
  if (file.format != ProtectedFile::Format::record) return std::string(text);
  Result<api::Value> parsed = api::parse_json(text);
  if (!parsed || !parsed->is_object()) return std::string(text);
  parsed->erase("checksum");
  if (parsed->members().empty()) return std::string(text);
  for (const formats::StoredFormat& format : formats::kDataDirectoryRecords) {
    if (format.name == file.name && !parsed->has(formats::kVersionMember))
      parsed->set(formats::kVersionMember, format.version);
  }
  return files::with_checksum(api::to_json(*parsed)) + "\n";
}

}  // namespace skiff::daemon
