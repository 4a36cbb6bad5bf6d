// Computes the CSI VolumeAttachments that a node needs. Pure functions.
#pragma once

#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/storage.hpp"

namespace skiff::controllers {

using api::storagev1::VolumeAttachment;

// A PersistentVolume that pods of a node use, and whose driver attaches.
struct Attachable {
  std::string volume;  // the PersistentVolume's name
  std::string driver;
  std::string handle;
  bool exclusive = false;  // attachable to only one node at a time

  // The volume's name in the Node's status.volumesInUse and volumesAttached.
  std::string unique_name() const { return "kubernetes.io/csi/" + driver + "^" + handle; }
};

// Returns nullopt if the volume has no CSI driver.
std::optional<Attachable> attachable(corev1::PersistentVolume volume);

// Returns the VolumeAttachment's name, computed as upstream because kubelet and driver look it up.
std::string attachment_name(const Attachable& volume, const std::string& node);
Document<VolumeAttachment> make_attachment(const Attachable& volume, const std::string& node);

struct AttachmentPlan {
  std::vector<Attachable> attach;
  std::vector<Ptr<VolumeAttachment>> detach;
  std::vector<Ptr<VolumeAttachment>> mounted;  // no pod needs them, but they are in use
};
// `desired`: volumes of the node's pods. `present`: its VolumeAttachments. `in_use`: volumes that
// it reports as mounted.
AttachmentPlan plan_attachments(const std::string& node, std::span<const Attachable> desired,
                                std::span<const Ptr<VolumeAttachment>> present,
                                const std::set<std::string>& in_use);

}  // namespace skiff::controllers
