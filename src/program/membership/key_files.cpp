#include "skiff/program/membership/key_files.hpp"

#include <algorithm>
#include <filesystem>
#include <iterator>

#include "key_record.hpp"
#include "skiff/api/text_file.hpp"
#include "skiff/program/membership/cluster_pki.hpp"

namespace skiff::membership {
namespace {

// Shorter than the time for which a server waits for another's status.
constexpr Duration kKeyFileTimeout = 1500ms;

Result<void> compare_pki_files(const ClusterPki& used, const std::string& directory) {
  SKIFF_TRY(const PkiFiles stored, ClusterPki::read(directory));
  PkiFiles changed;
  std::ranges::set_symmetric_difference(stored, used.contents,
                                        std::inserter(changed, changed.end()));
  if (changed.empty()) return {};
  SKIFF_CHECK(ClusterPki::parse(stored, directory));
  return invalid(
      fmt::format("{}/{} has changed since the server started", directory, changed.begin()->first));
}

// Not RootKeyring::read_root_keys(), which syncs the file.
Result<void> check_root_key_file(const std::string& path, const KeyRecord& record) {
  std::error_code ec;
  if (std::filesystem::is_other(path, ec)) return {};
  SKIFF_TRY(const std::string text, api::read_text_file(path));
  SKIFF_TRY(const auto roots, annotate(pki::EncryptionKeys::parse(text), path));
  SKIFF_CHECK(record.unwrap(roots, path));
  return {};
}

}  // namespace

Result<void> check_key_files(const std::string& data_dir) {
  SKIFF_CHECK(ClusterPki::load(data_dir + "/pki"));
  SKIFF_CHECK(daemon::RootKeyring::open(data_dir, "", ""));
  return {};
}

std::vector<std::string> needed_root_keys(const store::Store& store) {
  std::vector<std::string> out;
  if (const Result<KeyRecord> record = KeyRecord::read(store)) {
    for (const auto& [id, data_keys] : record->wrapped) out.push_back(id);
  }
  return out;
}

Task<Result<void>> compare_key_files(IsolatedCalls& reads, const std::string& data_dir,
                                     const Identity& identity, const Encryption& encryption,
                                     const store::Store& store) {
  auto compare = [data_dir, used = identity.cluster_pki, encryption,
                  record = KeyRecord::read(store)]() -> Result<void> {
    SKIFF_CHECK(compare_pki_files(*used, data_dir + "/pki"));
    if (!record || encryption.source() == Encryption::Source::command) return {};
    return check_root_key_file(encryption.origin(), *record);
  };
  return reads.run("read the key files", kKeyFileTimeout, std::move(compare));
}

}  // namespace skiff::membership
