// Table cells for custom resources, from the CRD's additionalPrinterColumns.
#include "printers/printers.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

std::string text_of(const Value& v) {
  return v.is_string() ? std::string(v.as_string().view()) : api::to_json(v);
}

Value cell(const api::Column& column, const Result<api::JsonPath>& path, const Value& object,
           WallTime now, Budget& budget) {
  if (!path) return {};
  const std::vector<const Value*> found = path->find(object, budget);
  if (found.empty()) return {};
  const Value& value = *found.front();
  if (column.type == "string") {
    std::vector<std::string> texts;
    for (const Value* v : found) {
      if (!budget.spend(v->footprint())) return {};
      texts.push_back(text_of(*v));
    }
    return join(texts, " ");
  }
  if (column.type == "date") return value.is_string() ? Value(api::age_of(value, now)) : Value();
  const bool fits = column.type == "boolean"  ? value.is_bool()
                    : column.type == "number" ? value.is_number()
                                              : value.is_int();
  return fits ? value : Value();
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
