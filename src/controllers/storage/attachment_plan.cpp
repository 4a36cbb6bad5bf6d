#include "storage/attachment_plan.hpp"

#include <algorithm>

#include "skiff/pki/keys.hpp"

namespace skiff::controllers {

namespace {

// Attachments that others have made for purposes of their own are left alone.
bool is_managed_name(std::string_view name) {
  constexpr std::string_view kPrefix = "csi-";
  constexpr std::size_t kDigest = 64;
  return name.starts_with(kPrefix) && name.size() == kPrefix.size() + kDigest &&
         name.find_first_not_of("0123456789abcdef", kPrefix.size()) == std::string_view::npos;
}

}  // namespace

std::optional<Attachable> attachable(const api::Object& volume) {
  const Value& csi = volume["spec"]["csi"];
  if (!csi.is_object()) return std::nullopt;
  Attachable out{volume.name(), csi["driver"].as_string(), csi["volumeHandle"].as_string()};
  const auto modes = volume["spec"]["accessModes"].items();
  out.exclusive = std::all_of(modes.begin(), modes.end(), [](const Value& mode) {
    return mode.as_string().starts_with("ReadWriteOnce");
  });
  return out;
}

std::string attachment_name(const Attachable& volume, const std::string& node) {
  return "csi-" + pki::sha256_hex(volume.handle + volume.driver + node);
}

Value attachment(const Attachable& volume, const std::string& node) {
  Value out = Value::object({{"apiVersion", "storage.k8s.io/v1"}, {"kind", "VolumeAttachment"}});
  out.member("metadata").set("name", attachment_name(volume, node));
  Value& spec = out.member("spec");
  spec.set("attacher", volume.driver);
  spec.set("nodeName", node);
  spec.set("source", Value::object({{"persistentVolumeName", volume.volume}}));
  return out;
}

AttachmentPlan plan_attachments(const std::string& node, std::span<const Attachable> desired,
                                std::span<const ObjectPtr> present,
                                const std::set<std::string>& in_use) {
  AttachmentPlan out;
  std::set<std::string> names;
  for (const Attachable& volume : desired) {
    const std::string name = attachment_name(volume, node);
    if (!names.insert(name).second) continue;
    const bool there = std::any_of(present.begin(), present.end(),
                                   [&](const ObjectPtr& a) { return a->name() == name; });
    if (!there) out.attach.push_back(volume);
  }
  // Holds names, because the PersistentVolume may already be deleted.
  std::set<std::string> held;
  constexpr std::string_view kPrefix = "kubernetes.io/csi/";
  for (const std::string& used : in_use) {
    const std::size_t hat = used.find('^');
    if (!used.starts_with(kPrefix) || hat == std::string::npos) continue;
    Attachable volume;
    volume.driver = used.substr(kPrefix.size(), hat - kPrefix.size());
    volume.handle = used.substr(hat + 1);
    held.insert(attachment_name(volume, node));
  }
  for (const ObjectPtr& a : present) {
    const bool keep = names.contains(a->name()) || held.contains(a->name()) || a->deleting() ||
                      !is_managed_name(a->name());
    if (!keep) out.detach.push_back(a);
  }
  return out;
}

}  // namespace skiff::controllers
