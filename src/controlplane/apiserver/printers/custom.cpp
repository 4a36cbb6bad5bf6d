// Table cells for custom resources, from the CRD's additionalPrinterColumns.
#include "printers/printers.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::apiserver::print {
namespace {

// As upstream, a cell shows only the first value that the path matches.
Value cell(const api::Column& column, const Result<api::JsonPath>& path, const Value& object,
           WallTime now, Budget& budget) {
  if (!path) return {};
  const std::vector<const Value*> found = path->find(object, budget);
  if (found.empty() || !budget.spend(found.front()->footprint())) return {};
  const Value& value = *found.front();
  if (column.type == "string") {
    if (value.is_null()) return "<no value>";
    return value.is_string() ? std::string(value.as_string().view())
                             : api::to_json(api::with_sorted_keys(value));
  }
  if (column.type == "date") {
    if (!value.is_string()) return {};
    const std::string_view text = value.as_string();
    const bool valid = text.empty() || text == "null" || parse_clamped_time(text);
    return valid ? api::age_of(value, now) : "<invalid>";
  }
  if (column.type == "boolean") return value.is_bool() ? value : Value();
  if (!value.is_number()) return {};
  if (column.type == "number" || value.is_int()) return value;
  const double number = value.as_double();
  return std::abs(number) < 0x1p63 ? static_cast<std::int64_t>(number) : INT64_MIN;
}

}  // namespace

std::function<Printer> custom(const api::Resource& resource) {
  constexpr std::size_t kMaxRowCost = 8U << 20U;  // cells beyond it are null, as after other errors
  constexpr std::size_t kParsingCost = 16;        // for each byte
  const auto columns = resource.columns.subspan(1);
  std::vector<Result<api::JsonPath>> paths;
  Budget parsing(kMaxRowCost);
  for (const api::Column& c : columns) {
    if (!parsing.spend(kParsingCost * c.json_path.size())) break;
    paths.push_back(api::JsonPath::parse(c.json_path));
  }
  return [columns, paths = std::move(paths)](const Value& object, WallTime now) {
    Cells cells(1 + columns.size());
    cells[0] = name(object);
    Budget budget(kMaxRowCost);
    for (std::size_t i = 0; i < paths.size() && !budget.exceeded(); ++i) {
      cells[i + 1] = cell(columns[i], paths[i], object, now, budget);
    }
    return cells;
  };
}

}  // namespace skiff::apiserver::print
