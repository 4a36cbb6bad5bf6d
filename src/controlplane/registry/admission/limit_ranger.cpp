// The LimitRanger admission plugin: defaults for containers, and after all mutations the minima,
// maxima and ratios of every LimitRange of the namespace.
#include "admission/steps.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::registry::admission {
namespace {

namespace corev1 = api::corev1;

using api::Quantity;
using api::ResourceList;

constexpr std::string_view kLimitRangerAnnotation = "kubernetes.io/limit-ranger";

// Adds the defaults that are absent from `current` to `target`, and returns their names.
std::vector<std::string> add_missing_defaults(api::MapEditor<Value> target,
                                              api::MapView<Value> current,
                                              api::MapView<Value> defaults) {
  std::vector<std::string> added;
  for (const api::Member& m : defaults.members()) {
    if (!current.contains(m.name)) added.push_back(m.name);
  }
  for (const std::string& name : added) target.set(name, defaults[name]);
  std::sort(added.begin(), added.end());
  return added;
}

void apply_defaults_of(Value& pod, corev1::LimitRangeItem limit) {
  if (limit.default_request().empty() && limit.default_().empty()) return;
  std::vector<std::string> changes;
  const auto spec = api::edit<corev1::Pod>(pod).spec();
  for (const auto& [containers, label] : {std::pair(spec.containers(), "container"),
                                          std::pair(spec.init_containers(), "init container")}) {
    for (const auto c : containers.items()) {
      const std::string name = c.view().name();
      const auto resources = c.resources();
      const auto requests = add_missing_defaults(resources.requests(), resources.view().requests(),
                                                 limit.default_request());
      const auto limits =
          add_missing_defaults(resources.limits(), resources.view().limits(), limit.default_());
      if (!requests.empty()) {
        changes.push_back(join(requests, ", ") + " request for " + label + " " + name);
      }
      if (!limits.empty())
        changes.push_back(join(limits, ", ") + " limit for " + label + " " + name);
    }
  }
  if (changes.empty()) return;
  api::edit<corev1::Pod>(pod).metadata().annotations().set(
      kLimitRangerAnnotation, "LimitRanger plugin set: " + join(changes, "; "));
}

// Checks one set of requests and limits against one item of a LimitRange.
class LimitChecker {
 public:
  LimitChecker(corev1::LimitRangeItem limit, std::vector<std::string>& rejections)
      : limit_(limit), type_(limit.type()), rejections_(rejections) {}

  void check(const ResourceList& requests, const ResourceList& limits) {
    for (const auto& [name, bound] : api::amounts_of(limit_.min().json()))
      minimum(name, bound, requests, limits);
    for (const auto& [name, bound] : api::amounts_of(limit_.max().json()))
      maximum(name, bound, requests, limits);
    if (is_for_claims()) return;
    for (const auto& [name, bound] : api::amounts_of(limit_.max_limit_request_ratio().json())) {
      ratio(name, bound, requests, limits);
    }
  }

 private:
  bool is_for_claims() const { return type_ == "PersistentVolumeClaim"; }
  static std::optional<Quantity> find_amount(const ResourceList& from, std::string_view name) {
    const auto at = from.find(name);
    if (at == from.end()) return std::nullopt;
    return at->second;
  }
  std::string rule(std::string_view label, const std::string& name, const Quantity& bound) const {
    return std::string(label) + " " + name + " usage per " + type_ + " is " + bound.to_string();
  }
  void minimum(const std::string& name, const Quantity& bound, const ResourceList& requests,
               const ResourceList& limits) {
    const auto request = find_amount(requests, name);
    const auto limit = find_amount(limits, name);
    const std::string text = rule("minimum", name, bound);
    if (!request) {
      rejections_.push_back(text + ".  No request is specified");
    } else if (*request < bound) {
      rejections_.push_back(text + ", but request is " + request->to_string());
    } else if (limit && *limit < bound) {
      rejections_.push_back(text + ", but limit is " + limit->to_string());
    }
  }
  void maximum(const std::string& name, const Quantity& bound, const ResourceList& requests,
               const ResourceList& limits) {
    const auto request = find_amount(requests, name);
    const auto limit = find_amount(limits, name);
    const std::string text = rule("maximum", name, bound);
    if (is_for_claims() ? !request : !limit) {
      rejections_.push_back(
          fmt::format("{}.  No {} is specified", text, is_for_claims() ? "request" : "limit"));
    } else if (limit && *limit > bound) {
      rejections_.push_back(text + ", but limit is " + limit->to_string());
    } else if (request && *request > bound) {
      rejections_.push_back(text + ", but request is " + request->to_string());
    }
  }
  void ratio(const std::string& name, const Quantity& bound, const ResourceList& requests,
             const ResourceList& limits) {
    const auto request = find_amount(requests, name);
    const auto limit = find_amount(limits, name);
    const std::string text =
        name + " max limit to request ratio per " + type_ + " is " + bound.to_string();
    if (!request || request->zero()) {
      rejections_.push_back(text + ", but no request is specified or request is 0");
    } else if (!limit || limit->zero()) {
      rejections_.push_back(text + ", but no limit is specified or limit is 0");
    } else {
      const double actual =
          static_cast<double>(limit->milli_value()) / static_cast<double>(request->milli_value());
      if (actual * 1000.0 > static_cast<double>(bound.milli_value())) {
        rejections_.push_back(fmt::format("{}, but provided ratio is {}", text, actual));
      }
    }
  }

  corev1::LimitRangeItem limit_;
  std::string type_;
  std::vector<std::string>& rejections_;
};

void check_pod(const Value& pod, corev1::LimitRangeItem limit,
               std::vector<std::string>& rejections) {
  LimitChecker checker(limit, rejections);
  const auto& type = limit.type();
  if (type == "Pod") {
    Value without_overhead = pod;
    api::edit<corev1::Pod>(without_overhead).spec().clear_overhead();
    checker.check(api::pod_requests(without_overhead, {.use_status = false}),
                  api::pod_limits(without_overhead, {.use_status = false}));
  }
  if (type != "Container") return;
  const auto spec = corev1::Pod(pod).spec();
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list) {
      checker.check(api::amounts_of(c.resources().requests().json()),
                    api::amounts_of(c.resources().limits().json()));
    }
  }
}

std::vector<ObjectPtr> ranges_of(Call& call) {
  std::vector<ObjectPtr> out;
  for (const ItemPtr& item : call.core.all("", "limitranges", call.target.ns)) {
    out.push_back(object_of(item));
  }
  return out;
}

// Each item of each LimitRange is compared with each container, and may add its defaults to it.
Result<void> check_cost(const Call& call, const Value& doc, const std::vector<ObjectPtr>& ranges) {
  std::size_t containers = 0, amounts = 0;
  const auto spec = corev1::Pod(doc).spec();
  for (const auto list : {spec.containers(), spec.init_containers()}) {
    for (const auto c : list) {
      ++containers;
      amounts += c.resources().requests().json().size() + c.resources().limits().json().size();
    }
  }
  Budget comparisons(50'000);
  for (const ObjectPtr& range : ranges) {
    for (const auto limit : corev1::LimitRange(range->root()).spec().limits()) {
      std::size_t bounds = 1;
      for (const api::Member& field : limit.json().members())
        bounds += field.value.members().size();
      if (comparisons.spend(bounds * std::max<std::size_t>(containers, 1) + amounts)) continue;
      return forbid(call, doc, "too many containers and LimitRange items to compare; use fewer");
    }
  }
  return {};
}

}  // namespace

Result<void> apply_default_limits(Call& call, Value& doc, const Value* old) {
  if (old &&
      (call.target.subresource != "resize" || api::object_meta(old).has_deletion_timestamp()))
    return {};
  const std::vector<ObjectPtr> ranges = ranges_of(call);
  if (ranges.empty()) call.require_none("limitranges");
  if (ranges.empty() || !call.resource.is("", "pods")) return {};
  SKIFF_CHECK(check_cost(call, doc, ranges));
  for (const ObjectPtr& range : ranges) {
    for (const auto limit : corev1::LimitRange(range->root()).spec().limits()) {
      if (limit.type() == "Container") apply_defaults_of(doc, limit);
    }
  }
  return {};
}

Result<void> check_limit_ranges(Call& call, const AdmissionRequest& request) {
  const bool pod = call.resource.is("", "pods");
  // Other updates of a pod cannot change its resources.
  const std::string_view checked_subresource = pod && request.old ? "resize" : "";
  if (!request.object || call.target.subresource != checked_subresource) return {};
  // The finalizers of an object that is outside a newer range must be removable.
  if (api::object_meta(request.old).has_deletion_timestamp()) return {};
  const Value& doc = *request.object;
  std::vector<std::string> rejections;
  const std::vector<ObjectPtr> ranges = ranges_of(call);
  if (ranges.empty() && request.old) call.require_none("limitranges");
  if (ranges.empty()) return {};
  SKIFF_CHECK(check_cost(call, doc, ranges));
  for (const ObjectPtr& range : ranges) {
    for (const auto limit : corev1::LimitRange(range->root()).spec().limits()) {
      if (pod) {
        check_pod(doc, limit, rejections);
      } else if (limit.type() == "PersistentVolumeClaim") {
        const auto resources = corev1::PersistentVolumeClaim(doc).spec().resources();
        LimitChecker(limit, rejections).check(api::amounts_of(resources.requests().json()), {});
      }
    }
  }
  if (rejections.empty()) return {};
  constexpr std::size_t kMaxRejections = 256;
  if (rejections.size() > kMaxRejections) rejections.resize(kMaxRejections);
  const std::string all = join(rejections, ", ");
  return forbid(call, doc, rejections.size() == 1 ? all : "[" + all + "]");
}

}  // namespace skiff::registry::admission
