// Computes the CSI VolumeAttachments that a node needs. Pure functions.
#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"

namespace skiff::controllers {

using api::ObjectPtr;
using api::Value;

// A PersistentVolume that pods of a node use, and whose driver attaches.
struct Attachable {
  std::string volume;  // the PersistentVolume's name
  std::string driver;
  std::string handle;
  bool exclusive = false;  // for one node at a time

  // How the node calls it in status.volumesInUse and volumesAttached.
  std::string unique_name() const { return "kubernetes.io/csi/" + driver + "^" + handle; }
};

// The volume as such; nothing when no driver has it.
std::optional<Attachable> attachable(const api::Object& volume);

// The name that node and driver look for: upstream's.
std::string attachment_name(const Attachable& volume, const std::string& node);
Value attachment(const Attachable& volume, const std::string& node);

struct AttachmentPlan {
  std::vector<Attachable> attach;
  std::vector<ObjectPtr> detach;
};
// `wanted` by pods that live on the node; `present`: its VolumeAttachments; `in_use`: what the node
// says it has mounted, which must not be detached under it.
AttachmentPlan plan_attachments(const std::string& node, std::span<const Attachable> wanted,
                                std::span<const ObjectPtr> present,
                                const std::set<std::string>& in_use);

}  // namespace skiff::controllers
