// What `kubectl get` shows: the cells of a server-side Table, in the order of Resource::columns.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::apiserver {

using Cells = std::vector<api::Value>;
// Returns the cells of the object's table row.
using Printer = Cells(const api::Value& object, WallTime now);

// The columns of a kind; name and creation time for kinds that have none of their own.
std::span<const api::Column> columns_of(const api::Resource& resource);
// The kind and columns of the Scale of `scaled`, which has no resource of its own.
api::ResourcePtr scale_resource(const api::Resource& scaled);
// The result refers to `resource`.
std::function<Printer> printer_of(const api::Resource& resource);
// The conditions of the object's row, as JSON with static lifetime; "" if it has none.
std::string_view row_conditions(const api::Resource& resource, const api::Value& object);

namespace print {

namespace corev1 = api::corev1;

using api::Value;
using std::to_string;

inline constexpr std::string_view kNone = "<none>";
inline constexpr std::string_view kUnset = "<unset>";
inline constexpr std::string_view kUnknown = "<unknown>";

// Moves its arguments into a row.
template <class... T>
Cells row(T&&... values) {
  Cells cells;
  cells.reserve(sizeof...(values));
  (cells.emplace_back(std::forward<T>(values)), ...);
  return cells;
}

const api::String& name(const Value& object);
std::string age(const Value& object, WallTime now);
std::string text_or(std::string_view text, std::string_view fallback);
inline std::string or_none(std::string_view text) { return text_or(text, kNone); }
// Joins the first `shown` of `all`, and says how many more there are.
std::string first_few(std::vector<std::string> all, std::size_t shown = 3,
                      std::string_view separator = ",");
// "a=b,c=d" in order of keys.
std::string labels(api::MapView<std::string> map);
std::string label_selector(api::metav1::LabelSelector selector);

std::function<Printer> custom(const api::Resource& resource);
Cells pod(const Value& o, WallTime now);

struct KindPrinter {
  std::string_view kind;
  Printer* printer;
};
using KindPrinters = std::initializer_list<KindPrinter>;
extern const KindPrinters kWorkloadKinds, kNetworkKinds, kClusterKinds, kStorageKinds;

}  // namespace print

}  // namespace skiff::apiserver
