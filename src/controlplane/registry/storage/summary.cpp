#include "skiff/api/json_path.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/conversion.hpp"

namespace skiff::registry {
namespace {

// Replaces a large part of a custom resource. An object that contains it anyway is read whole.
constexpr std::string_view kOmitted = R"("\u0000")";

bool is_custom(const store::Item& item) {
  const auto version = api::GroupVersion::parse(scan::text(scan::find(item.value, {"apiVersion"})));
  const std::string kind = scan::text(scan::find(item.value, {"kind"}));
  return version && !kind.empty() && !api::find_kind(version->group, version->version, kind);
}

// Returns `object` with `change(name, value)` for each value, or nothing if that is too long.
template <class F>
std::optional<std::string> with_values(std::string_view object, std::size_t max_bytes, F change) {
  std::string out = "{";
  const bool complete = scan::members(object, [&](auto name, auto value) {
    out.append(out.size() == 1 ? "" : ",").append(name).append(":").append(change(name, value));
    return out.size() <= max_bytes;
  });
  return complete ? std::optional(out + '}') : std::nullopt;
}

std::string without_large_parts(std::string_view value, int depth) {
  constexpr std::size_t kMaxBytes = 4096;
  if (value.size() <= kMaxBytes) return std::string(value);
  const auto shorten = [&](auto, auto member) { return without_large_parts(member, depth - 1); };
  const auto kept = depth > 0 ? with_values(value, 2 * kMaxBytes, shorten) : std::nullopt;
  return kept.value_or(std::string(kOmitted));
}

}  // namespace

std::optional<std::string> summary_of(const store::Item& item) {
  const bool has_data =
      item.key.starts_with("/core/secrets/") || item.key.starts_with("/core/configmaps/");
  const bool is_crd = item.key.starts_with(kCrdKeys);
  if (!has_data && !is_crd && !is_custom(item)) return std::nullopt;
  const std::size_t max_bytes = item.value.size() / 8;  // a summary never leaves memory
  return with_values(item.value, max_bytes, [&](auto name, auto value) -> std::string {
    if (is_crd && name == R"("spec")") return "{}";
    if (has_data && (name == R"("data")" || name == R"("binaryData")")) {
      const auto emptied = with_values(value, max_bytes, [](auto, auto) { return R"("")"; });
      if (emptied) return *emptied;
    }
    const bool keep = has_data || is_crd || name == R"("metadata")";
    return keep ? std::string(value) : without_large_parts(value, 2);
  });
}

std::function<bool(const store::Item&)> summary_has_columns(const api::Resource& served) {
  constexpr std::size_t kMaxColumns = 32;  // each costs a scan of the summary
  if (!served.custom || served.columns.size() > kMaxColumns)
    return [built_in = !served.custom](const store::Item&) { return built_in; };
  std::vector<std::vector<std::string>> parents;  // a column reads only below its parent
  for (const api::Column& column : served.columns.subspan(1)) {
    const auto before_subscript = column.json_path.substr(0, column.json_path.find('['));
    const auto path = api::JsonPath::parse(before_subscript);
    parents.emplace_back();
    if (path && !before_subscript.ends_with('\\')) parents.back() = path->members();
  }
  return [parents = std::move(parents)](const store::Item& summary) {
    return std::ranges::none_of(parents, [&](const auto& parent) {
      std::string_view json = summary.value;
      for (const std::string& name : parent) {
        if (json != kOmitted) json = scan::find(json, {name});
      }
      return json.find(kOmitted) != json.npos;
    });
  };
}

}  // namespace skiff::registry
