#include "storage/attachment_plan.hpp"

#include <algorithm>

#include "lost_dependency.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::controllers {

namespace {

// Attachments that other clients have created are left alone.
bool is_managed_name(std::string_view name) {
  constexpr std::string_view kPrefix = "csi-";
  constexpr std::size_t kDigestLength = 64;
  return name.starts_with(kPrefix) && name.size() == kPrefix.size() + kDigestLength &&
         name.find_first_not_of("0123456789abcdef", kPrefix.size()) == std::string_view::npos;
}

}  // namespace

std::optional<Attachable> attachable(corev1::PersistentVolume volume) {
  const auto csi = volume.spec().csi();
  if (!csi.is_set()) return std::nullopt;
  Attachable out{volume.name(), csi.driver(), csi.volume_handle()};
  out.exclusive = std::ranges::all_of(volume.spec().access_modes(), [](auto mode) {
    using Mode = corev1::PersistentVolumeAccessMode;
    return mode == Mode::kReadWriteOnce || mode == Mode::kReadWriteOncePod;
  });
  return out;
}

std::string attachment_name(const Attachable& volume, const std::string& node) {
  return "csi-" + pki::sha256_hex(volume.handle + volume.driver + node);
}

Document<VolumeAttachment> make_attachment(const Attachable& volume, const std::string& node) {
  Document<VolumeAttachment> out;
  out.edit().metadata().set_name(attachment_name(volume, node));
  const auto spec = out.edit().spec().set_attacher(volume.driver).set_node_name(node);
  spec.source().set_persistent_volume_name(volume.volume);
  return out;
}

AttachmentPlan plan_attachments(const std::string& node, std::span<const Attachable> desired,
                                std::span<const Ptr<VolumeAttachment>> present,
                                const std::set<std::string>& in_use) {
  AttachmentPlan out;
  std::set<std::string> names;
  for (const Attachable& volume : desired) {
    const std::string name = attachment_name(volume, node);
    if (!names.insert(name).second) continue;
    const bool exists = std::any_of(present.begin(), present.end(),
                                    [&](const auto& a) { return a->name() == name; });
    if (!exists) out.attach.push_back(volume);
  }
  // Holds names, because the PersistentVolume may already be deleted.
  std::set<std::string> mounted;
  constexpr std::string_view kPrefix = "kubernetes.io/csi/";
  for (const std::string& used : in_use) {
    const std::size_t caret = used.find('^');
    if (!used.starts_with(kPrefix) || caret == std::string::npos) continue;
    Attachable volume;
    volume.driver = used.substr(kPrefix.size(), caret - kPrefix.size());
    volume.handle = used.substr(caret + 1);
    mounted.insert(attachment_name(volume, node));
  }
  for (const auto& a : present) {
    if (names.contains(a->name()) || a->deleting() || !is_managed_name(a->name())) continue;
    if (has_lost<corev1::Node>(*a, node)) continue;  // nothing tells whether it is mounted
    (mounted.contains(a->name()) ? out.mounted : out.detach).push_back(a);
  }
  return out;
}

}  // namespace skiff::controllers
