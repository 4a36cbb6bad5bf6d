// How the other components read, write and remove protected files.
#include <unistd.h>

#include "file_evidence.hpp"
#include "node_kubeconfig.hpp"
#include "proved_version.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::daemon {
namespace {

struct ListedFile {
  std::string path() const { return file.path_in(data_dir); }

  std::string data_dir;
  const ProtectedFile& file;
};

std::optional<ListedFile> find_listed(const std::string& path) {
  for (const ProtectedFile& file : protected_table()) {
    if (path.ends_with(fmt::format("/{}", file.name)))
      return ListedFile{path.substr(0, path.size() - file.name.size() - 1), file};
  }
  return std::nullopt;
}

struct Replacement {
  std::string text, copy;
  bool drops_edit = false;  // skiff has not written what it replaces
};

Replacement plan_replacement(const ListedFile& listed, const Result<std::string>& old,
                             const std::optional<std::string>& good, std::string_view text) {
  if (listed.file.format == ProtectedFile::Format::kubeconfig) {
    MergedKubeconfig merged = merge_kubeconfig(old ? *old : "", good.value_or(""), text);
    return {std::move(merged.text), std::move(merged.copy), merged.drops_edit};
  }
  const std::string sealed = with_record_checksum(listed.file, text);
  if (!old) return {sealed, sealed, old.error().code != Code::not_found};
  if (*old == sealed) return {sealed, sealed};
  return {sealed, sealed,
          good ? *old != *good : find_damage(listed.data_dir, listed.file, *old, "").has_value()};
}

// Whether writing `next` in place of `text` loses anything.
bool loses(const ProtectedFile& file, const std::string& text, const std::string& next) {
  if (file.format != ProtectedFile::Format::root_keys) return text != next;
  const std::vector<std::string> ids = root_key_ids(text);
  return ids.empty() || missing_root_key(next, ids).has_value();
}

// Fails only for a key or a certificate that nobody could make again. skiff's own records and
// renewals must be written even if the disk has no room for their predecessors.
Result<void> keep_replaced(const ListedFile& listed, const Replacement& replacement) {
  const std::string name(listed.file.name);
  if (!replacement.drops_edit && !is_secret_file(name)) return {};
  const Result<std::string> kept =
      keep_file(listed.data_dir, name, listed.path(),
                replacement.drops_edit ? Kept::replaced : Kept::renewed);
  if (!kept && replacement.drops_edit && is_secret_file(name)) return kept.error();
  if (!kept) log::warn("scrubber", "failed to keep a file", {{"error", kept.error()}});
  if (kept && replacement.drops_edit) {
    report_change(listed.data_dir, name, "skiff replaced " + name + ", which it had not written",
                  *kept);
  }
  return {};
}

}  // namespace

Result<void> write_protected(const std::string& path, std::string_view text) {
  const std::optional<ListedFile> listed = find_listed(path);
  if (!listed) return files::write_private(path, text);
  const std::string& data_dir = listed->data_dir;
  const ProtectedFile& file = listed->file;
  const ProvedVersion proved(data_dir, file);
  const std::optional<std::string> good = proved.read();
  const Result<std::string> old = files::read(path);
  const Replacement next = plan_replacement(*listed, old, good, text);
  if (old ? loses(file, *old, next.text) : next.drops_edit)
    SKIFF_CHECK(keep_replaced(*listed, next));
  if (good && (!old || *old != *good) && loses(file, *good, next.copy))
    (void)keep_text(data_dir, file.name, *good, Kept::renewed);  // its successor is skiff's too
  SKIFF_CHECK(write_listed_file(data_dir, file, next.text));
  proved.in_memory() = next.copy;
  const std::string copy = file.copy_in(data_dir);
  // A first start leaves the copies to ProtectedFiles.
  if (!cmdutil::path_exists(copy.substr(0, copy.rfind('/')))) return {};
  if (const Result<std::string> stored = read_copy(copy); stored && *stored == next.copy) return {};
  if (const Result<void> copied = write_copy(copy, next.copy); !copied) {
    log::warn("scrubber", "failed to copy a file", {{"error", copied.error()}});
    ::unlink(copy.c_str());  // no copy is better than an outdated one
  }
  return {};
}

Result<void> write_protected_pair(const std::string& directory, const std::string& name,
                                  const pki::KeyPair& pair) {
  // The key is written first, so that a crash cannot leave a certificate without its key.
  SKIFF_CHECK(write_protected(directory + "/" + name + ".key", pair.key_pem));
  return write_protected(directory + "/" + name + ".crt", pair.certificate_pem);
}

Result<void> remove_protected(const std::string& path, const Error& cause) {
  const std::optional<ListedFile> listed = find_listed(path);
  SKIFF_ENSURE(listed.has_value(), "expected a protected file");
  const std::string name(listed->file.name);
  const ProvedVersion proved(listed->data_dir, listed->file);
  SKIFF_CHECK(proved.retire());
  if (!cmdutil::path_exists(path)) return {};
  SKIFF_TRY(const std::string kept, keep_file(listed->data_dir, name, path, Kept::replaced));
  if (::unlink(path.c_str()) != 0) return errno_error(errno, "failed to remove " + path);
  report_change(listed->data_dir, name,
                fmt::format("skiff replaced {}, which was unusable ({})", name, cause.message),
                kept);
  return {};
}

Result<std::string> read_protected(const std::string& path) {
  Result<std::string> found = files::read(path);
  const std::optional<ListedFile> listed = find_listed(path);
  if (!listed || (!found && !files::is_lost(found.error()))) return found;
  Result<std::string> copy = read_copy(listed->file.copy_in(listed->data_dir));
  return copy && find_loss_or_damage(listed->data_dir, listed->file, found, *copy) ? copy : found;
}

pki::EncryptionKeys read_proved_root_keys(const std::string& data_dir) {
  const Result<std::string> copy = read_copy(data_dir + "/pki/.copies/encryption.keys");
  const auto keys = copy ? pki::EncryptionKeys::parse(*copy) : copy.error();
  return keys ? *keys : pki::EncryptionKeys();
}

}  // namespace skiff::daemon
