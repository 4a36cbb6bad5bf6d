// Table cells for custom resources, from the CRD's additionalPrinterColumns.
#include "printers/printers.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

std::string text_of(const Value& v) { return v.is_string() ? v.as_string() : api::to_json(v); }

Value cell(const api::Column& column, const Value& object, WallTime now, Budget& budget) {
  constexpr std::size_t kParsingCost = 16;  // for each byte
  if (!budget.spend(kParsingCost * column.json_path.size())) return {};
  const auto path = api::JsonPath::parse(column.json_path);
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

Cells custom(const api::Resource& resource, const Value& object, WallTime now) {
  Cells cells;
  cells.emplace_back(name(object));
  constexpr std::size_t kMaxRowCost = 8U << 20U;  // cells beyond it are null, as after other errors
  Budget budget(kMaxRowCost);
  for (const api::Column& c : resource.columns.subspan(1)) {
    cells.push_back(cell(c, object, now, budget));
  }
  return cells;
}

}  // namespace skiff::apiserver::print
