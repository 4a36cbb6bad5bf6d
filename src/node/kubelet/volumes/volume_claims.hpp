// Remembers which claim each local-path directory belongs to, so that a claim which a restore or a
// salvage has lost gets its data back when it is created again:
//
//   STORAGE/.claims/VOLUME    the claim's name, and a revision at which the volume existed
//
// The deletion of a PersistentVolume removes its record. So a record without a PersistentVolume,
// from before the last restore, is that of a lost one. All functions block.
#pragma once

#include <string>
#include <vector>

#include "common/api_types.hpp"

namespace skiff::kubelet {

struct VolumeClaimRecord {
  std::string volume;
  std::string claim;  // NAMESPACE/NAME
  std::int64_t revision = 0;
};

// Does nothing if the volume has no directory, is ephemeral, or is recorded already.
Result<void> record_volume_claim(const std::string& storage, corev1::PersistentVolume volume);
Result<void> forget_volume_claim(const std::string& storage, const std::string& volume);
// The records that have a directory, the newest first.
std::vector<VolumeClaimRecord> list_volume_claims(const std::string& storage);
// The other directories whose claim had the name of this volume's, the newest first. None if the
// volume has a directory, or is to get the data of a deleted volume.
std::vector<VolumeClaimRecord> find_earlier_volumes(const std::string& storage,
                                                    corev1::PersistentVolume volume);
// Gives `volume` the directory of the `lost` one.
Result<void> adopt_lost_volume(const std::string& storage, const std::string& lost,
                               corev1::PersistentVolume volume);

}  // namespace skiff::kubelet
