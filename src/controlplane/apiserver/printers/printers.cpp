#include "printers/printers.hpp"

#include "skiff/api/age.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {

api::ResourcePtr scale_resource() {
  static constexpr api::Column kColumns[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Desired", "integer", "", "Desired number of replicas.", 0},
      {"Available", "integer", "", "Current number of replicas.", 0},
      {"Age", "string", "", "How long ago the object was created.", 0},
  };
  static const api::Resource scale = [] {
    api::Resource r;
    r.kind = "Scale";
    r.columns = kColumns;
    return r;
  }();
  return &scale;
}

std::span<const api::Column> columns_of(const api::Resource& resource) {
  static const api::Column plain[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Created At", "date", "", "When the object was created.", 0},
  };
  static const api::Column hooks[] = {
      {"Name", "string", "name", "Name must be unique within a namespace.", 0},
      {"Webhooks", "integer", "", "How many webhooks are configured.", 0},
      {"Age", "string", "", "How long ago the object was created.", 0},
  };
  if (!resource.columns.empty()) return resource.columns;
  if (resource.kind.ends_with("WebhookConfiguration")) return hooks;
  return plain;
}

std::function<Printer> printer_of(const api::Resource& resource) {
  if (resource.custom) return print::custom(resource);
  using namespace print;
  if (resource.kind == "Pod") return pod;
  for (const auto kinds : {kWorkloadKinds, kNetworkKinds, kClusterKinds, kStorageKinds}) {
    const auto found = std::ranges::find(kinds, resource.kind, &KindPrinter::kind);
    if (found != kinds.end()) return found->printer;
  }
  return [](const Value& o, WallTime) {
    return row(name(o), api::object_meta(o).creation_timestamp());
  };
}

namespace print {

const api::String& name(const Value& object) { return api::object_meta(object).name(); }

std::string age(const Value& object, WallTime now) {
  return api::age_of(api::object_meta(object).creation_timestamp(), now);
}

std::string text_or(std::string_view text, std::string_view fallback) {
  return std::string(text.empty() ? fallback : text);
}

std::string first_few(std::vector<std::string> all, std::size_t shown, std::string_view separator) {
  if (all.size() <= shown) return join(all, separator);
  return fmt::format("{} + {} more...", join(std::span(all).first(shown), separator),
                     all.size() - shown);
}

std::string labels(api::MapView<std::string> map) {
  std::vector<std::string> parts;
  for (const auto [key, value] : map) parts.push_back(std::string(key) + "=" + value);
  std::sort(parts.begin(), parts.end());
  return or_none(join(parts, ","));
}

std::string label_selector(api::metav1::LabelSelector selector) {
  const auto parsed = api::LabelSelector::from(selector.json());
  if (!parsed) return "<error>";
  return or_none(parsed->to_string());
}

}  // namespace print
}  // namespace skiff::apiserver
