#include "volumes/volume_claims.hpp"

#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "skiff/api/record.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

static void json_fields(api::JsonFields& f, VolumeClaimRecord& record) {
  f("claim", record.claim);
  f("revision", record.revision);
}

namespace {

std::string claim_records_dir(const std::string& storage) { return storage + "/.claims"; }

std::string claim_record_path(const std::string& storage, const std::string& volume) {
  return fmt::format("{}/{}", claim_records_dir(storage), volume);
}

std::string claim_name_of(corev1::PersistentVolume volume) {
  const auto claim = volume.spec().claim_ref();
  return fmt::format("{}/{}", claim.namespace_(), claim.name());
}

bool has_volume_directory(const std::string& storage, const std::string& volume) {
  return ::access(fmt::format("{}/{}", storage, volume).c_str(), F_OK) == 0;
}

}  // namespace

Result<void> record_volume_claim(const std::string& storage, corev1::PersistentVolume volume) {
  if (volume.annotations().contains(wellknown::local_path::kEphemeral) ||
      volume.spec().claim_ref().name().empty() || !has_volume_directory(storage, volume.name()))
    return {};
  const std::string path = claim_record_path(storage, volume.name());
  const VolumeClaimRecord record{
      .claim = claim_name_of(volume),
      .revision = parse_integer<std::int64_t>(volume.metadata().resource_version()).value_or(0)};
  const auto stored = api::read_record<VolumeClaimRecord>(path);
  if (stored && stored->claim == record.claim) return {};
  SKIFF_CHECK(files::make_private_directory(claim_records_dir(storage)));
  SKIFF_CHECK(files::write_private(path, api::record_json(record) + "\n"));
  return files::sync_parent_directory(claim_records_dir(storage));
}

Result<void> forget_volume_claim(const std::string& storage, const std::string& volume) {
  const std::string path = claim_record_path(storage, volume);
  if (::access(path.c_str(), F_OK) != 0) return {};
  if (::unlink(path.c_str()) != 0 && errno != ENOENT)
    return errno_error(errno, "failed to remove " + path);
  return files::sync_parent_directory(path);
}

std::vector<VolumeClaimRecord> list_volume_claims(const std::string& storage) {
  std::vector<VolumeClaimRecord> found;
  for (const std::string& name : files::list_or_empty(claim_records_dir(storage))) {
    const auto record = api::read_record<VolumeClaimRecord>(claim_record_path(storage, name));
    if (record && has_volume_directory(storage, name))
      found.push_back({name, record->claim, record->revision});
  }
  std::ranges::sort(found, std::greater(), &VolumeClaimRecord::revision);
  return found;
}

std::vector<VolumeClaimRecord> find_earlier_volumes(const std::string& storage,
                                                    corev1::PersistentVolume volume) {
  if (has_volume_directory(storage, volume.name()) ||
      volume.annotations().contains(wellknown::local_path::kRestoreFrom) ||
      volume.annotations().contains(wellknown::local_path::kEphemeral))
    return {};
  std::vector<VolumeClaimRecord> found = list_volume_claims(storage);
  std::erase_if(found, [claim = claim_name_of(volume)](const auto& r) { return r.claim != claim; });
  return found;
}

Result<void> adopt_lost_volume(const std::string& storage, const std::string& lost,
                               corev1::PersistentVolume volume) {
  if (has_volume_directory(storage, volume.name())) return {};  // another pod was faster
  SKIFF_CHECK(files::rename_durably(fmt::format("{}/{}", storage, lost),
                                    fmt::format("{}/{}", storage, volume.name())));
  log::warn("kubelet", "giving a new claim the data of the one that the restored state lacks",
            {{"claim", claim_name_of(volume)}, {"from", lost}, {"to", volume.name()}});
  SKIFF_CHECK(record_volume_claim(storage, volume));
  return forget_volume_claim(storage, lost);
}

}  // namespace skiff::kubelet
