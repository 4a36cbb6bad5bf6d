// CEL device selectors for Dynamic Resource Allocation (DRA).
#include "skiff/api/device_selector.hpp"

#include <map>

#include "cel/functions.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api {
namespace {

using cel::Data;
using cel::TypePtr;
using TypeKind = cel::Type::Kind;

constexpr const char* kVariable = "device";
// Limits of the API: characters of names and values, entries of a device.
constexpr std::uint64_t kMaxDomainLength = 63;
constexpr std::uint64_t kMaxNameLength = 32;
constexpr std::uint64_t kMaxValueLength = 64;
constexpr std::uint64_t kMaxEntries = 32;
constexpr std::uint64_t kMaxCost = 1'000'000;

TypePtr sized(TypeKind kind, std::uint64_t max_size, std::vector<TypePtr> inner = {}) {
  return std::make_shared<cel::Type>(
      cel::Type{.kind = kind, .inner = std::move(inner), .max_size = max_size});
}

TypePtr by_domain(const TypePtr& value) {
  TypePtr named =
      sized(TypeKind::map, kMaxEntries, {sized(TypeKind::string, kMaxNameLength), value});
  return sized(TypeKind::map, kMaxEntries,
               {sized(TypeKind::string, kMaxDomainLength), std::move(named)});
}

const cel::Variables& variables() {
  static const cel::Variables all = [] {
    auto quantity = std::make_shared<cel::Type>(cel::Type{TypeKind::object, "kubernetes.Quantity"});
    auto device = std::make_shared<cel::Type>(cel::Type{TypeKind::object, "kubernetes.DRADevice"});
    device->fields = {{"driver", sized(TypeKind::string, kMaxDomainLength)},
                      {"allowMultipleAllocations", sized(TypeKind::boolean, 1)},
                      {"attributes", by_domain(sized(TypeKind::dyn, kMaxValueLength))},
                      {"capacity", by_domain(std::move(quantity))}};
    return cel::Variables{{kVariable, std::move(device)}};
  }();
  return all;
}

// Validation does not limit the numbers in a version, so that may be out of range.
Result<Data> attribute_value(resourcev1::DeviceAttribute attribute) {
  if (attribute.has_version()) return cel::semver_of(attribute.version());
  if (attribute.has_int()) return Data(attribute.int_());
  if (attribute.has_bool()) return Data(attribute.bool_());
  if (attribute.has_string()) return Data(attribute.string());
  return Data();
}

// Names without a domain belong to the driver. An unknown domain reads as an empty map, so that
// expressions can test it for a name.
template <class T, class F>
Result<Data> group_by_domain(const std::string& driver, MapView<T> entries, F&& value_of) {
  std::map<std::string, std::vector<cel::Entry>> domains;
  for (const auto [key, value] : entries) {
    const std::string name(key);
    SKIFF_TRY(Data converted, value_of(value));
    const auto slash = name.find('/');
    const bool unqualified = slash == std::string::npos;
    domains[unqualified ? driver : name.substr(0, slash)].push_back(
        {Data(unqualified ? name : name.substr(slash + 1)), std::move(converted)});
  }
  std::vector<cel::Entry> out;
  for (auto& [domain, named] : domains) {
    out.push_back({Data(domain), cel::make_map(std::move(named))});
  }
  cel::Map map{std::make_shared<const std::vector<cel::Entry>>(std::move(out)),
               std::make_shared<const Data>(cel::make_map({}))};
  return Data(std::move(map));
}

}  // namespace

Result<void> DeviceSelector::check(std::string_view expression) {
  const auto checked = cel::check(expression, variables(), cel::Extension::device_selector);
  if (!checked) {
    return Error{Code::bad_request, "compilation failed: " + checked.error().message};
  }
  const TypeKind kind = checked->type->kind;
  if (kind != TypeKind::boolean && kind != TypeKind::dyn) {
    return bad_request("must evaluate to bool or the unknown type, not " + checked->type->text());
  }
  if (checked->max_cost > kMaxCost)
    return Error{Code::forbidden, "too complex, exceeds cost limit"};
  return {};
}

Result<DeviceSelector> DeviceSelector::compile(std::string_view expression) {
  SKIFF_TRY(cel::Program program, cel::Program::compile(expression, {kVariable}));
  DeviceSelector out;
  out.program_ = std::make_shared<const cel::Program>(std::move(program));
  return out;
}

Result<bool> DeviceSelector::matches(const std::string& driver, resourcev1::Device device,
                                     std::size_t* cost) const {
  const bool shared = device.allow_multiple_allocations();
  const auto amount = [](resourcev1::DeviceCapacity capacity) {
    return cel::quantity_of(capacity.value().as_string());
  };
  SKIFF_TRY(Data attributes, group_by_domain(driver, device.attributes(), attribute_value));
  SKIFF_TRY(Data capacity, group_by_domain(driver, device.capacity(), amount));
  Data value = cel::make_map({{Data(std::string("driver")), Data(driver)},
                              {Data(std::string("allowMultipleAllocations")), Data(shared)},
                              {Data(std::string("attributes")), std::move(attributes)},
                              {Data(std::string("capacity")), std::move(capacity)}});
  std::uint64_t budget = kMaxCost;
  Result<Data> evaluated =
      cel::evaluate_tree(program_->root(), {}, budget, kVariable, std::move(value)).result;
  if (cost != nullptr) *cost += kMaxCost - budget;
  SKIFF_TRY(const Data result, std::move(evaluated));
  if (const bool* matched = result.get<bool>()) return *matched;
  return Error{Code::bad_request,
               "CEL result of type " + cel::type_name(result) + " could not be converted to bool"};
}

}  // namespace skiff::api
