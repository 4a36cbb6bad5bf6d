#include "network/endpoint_plan.hpp"

#include "burst.hpp"
#include "skiff/base/budget.hpp"

namespace skiff::controllers {
namespace {

std::string group_key(std::string_view address_type, const Value& ports) {
  std::string key = std::string(address_type) + " ";
  append_canonical_json(key, ports.is_array() ? ports : Value::array());
  return key;
}

// Identifies an endpoint independently of its conditions.
std::string identity(const Value& endpoint) {
  std::string id;
  append_canonical_json(id, endpoint["addresses"]);
  id += endpoint["targetRef"]["uid"].as_string();
  id += '/';
  id += endpoint["targetRef"]["name"].as_string();
  return id;
}

// An existing slice on its way to its new state.
struct Draft {
  std::size_t size() const { return kept.size() + added.size(); }

  ObjectPtr slice;
  bool changed = false;
  // They point into `slice` or to the desired endpoints, so that unchanged slices are not copied.
  std::vector<const Value*> added;
  std::span<const Value> kept;  // precede `added`
};

using EndpointRefs = std::vector<const Value*>;

bool same_frame(const api::Object& slice, const Value& frame) {
  const Value& meta = frame["metadata"];
  return slice.labels() == meta["labels"] &&
         slice.metadata()["ownerReferences"] == meta["ownerReferences"];
}

Value array_of(std::span<const Value> kept, const EndpointRefs& added) {
  std::vector<Value> items(kept.begin(), kept.end());
  for (const Value* endpoint : added) items.push_back(*endpoint);
  return Value::array(std::move(items));
}

Value updated(const Draft& draft, const Value& frame, Value endpoints, const Value& ports) {
  Value next = Value::object();
  for (const api::Member& m : draft.slice->root().members()) {
    next.set(m.name, m.name == "endpoints" ? Value() : m.value);
  }
  Value& meta = next.member("metadata");
  meta.set("labels", frame["metadata"]["labels"]);
  meta.set("ownerReferences", frame["metadata"]["ownerReferences"]);
  next.set("endpoints", std::move(endpoints));
  next.set("ports", ports);
  return next;
}

// Moves endpoints into a draft slice until it is full or none are left.
void fill(Draft& draft, EndpointRefs& left) {
  while (!left.empty() && draft.size() < kMaxPerSlice) {
    draft.added.push_back(left.back());
    left.pop_back();
    draft.changed = true;
  }
}

class EndpointPlanner {
 public:
  EndpointPlanner(const SliceInput& input, ScanPacer* pacer)
      : frame_(input.frame), changed_(input.changed), pacer_(pacer) {
    for (const ObjectPtr& slice : input.existing) {
      if (slice->deleting()) continue;
      const std::string key = group_key((*slice)["addressType"].as_string(), (*slice)["ports"]);
      drafts_[key].push_back({slice, !same_frame(*slice, frame_), {}, {}});
    }
  }

  // Adds a group for the slices that have none, because no pod of theirs has changed.
  void add_unchanged_groups(std::vector<EndpointGroup>& desired) const {
    std::map<std::string, EndpointGroup> groups;
    for (EndpointGroup& group : desired) {
      std::string key = group_key(group.address_type, group.ports);
      groups.emplace(std::move(key), std::move(group));
    }
    for (const auto& [key, drafts] : drafts_) {
      const api::Object& slice = *drafts.front().slice;
      const auto has_endpoints = [](const Draft& d) { return !(*d.slice)["endpoints"].empty(); };
      if (groups.contains(key) || std::ranges::none_of(drafts, has_endpoints)) continue;
      const Value ports = slice["ports"].is_array() ? slice["ports"] : Value::array();
      groups.emplace(key, EndpointGroup{slice["addressType"].as_string(), ports, {}});
    }
    desired.clear();
    for (auto& [key, group] : groups) desired.push_back(std::move(group));
  }

  // `desired` must outlive the planner.
  Task<void> group(const EndpointGroup* desired) {
    std::vector<Draft> drafts;
    if (auto found = drafts_.extract(group_key(desired->address_type, desired->ports))) {
      drafts = std::move(found.mapped());
    }
    std::map<std::string, const Value*> by_identity;
    for (const Value& endpoint : desired->endpoints) {
      by_identity.insert_or_assign(identity(endpoint), &endpoint);
      if (pacer_->examine()) co_await yield();
    }
    for (Draft& draft : drafts) {
      if (pacer_->examine(keep_known(draft, by_identity))) co_await yield();
    }
    EndpointRefs left;
    for (const auto& [id, endpoint] : by_identity) left.push_back(endpoint);
    place(drafts, left);
    for (Draft& draft : drafts) {
      if (draft.size() == 0) {
        spare_.push_back(std::move(draft));
        continue;
      }
      ++families_[desired->address_type];
      if (!draft.changed || !has_capacity(desired->ports)) continue;
      out_.update.push_back(
          updated(draft, frame_, array_of(draft.kept, draft.added), desired->ports));
      if (pacer_->examine(draft.size())) co_await yield();
    }
    while (!left.empty()) {
      const std::size_t count = std::min(left.size(), kMaxPerSlice);
      const EndpointRefs part(left.end() - static_cast<long>(count), left.end());
      left.resize(left.size() - count);
      add(desired->address_type, desired->ports, array_of({}, part));
      if (pacer_->examine(count)) co_await yield();
    }
  }

  SliceChanges finish(std::span<const std::string> placeholders) {
    for (const std::string& family : placeholders) {
      if (families_.contains(family)) continue;
      const auto empty = drafts_.find(group_key(family, Value::array()));
      const bool there = empty != drafts_.end() && !empty->second.empty() &&
                         !empty->second.front().changed &&
                         (*empty->second.front().slice)["endpoints"].empty();
      if (there) {
        empty->second.erase(empty->second.begin());
      } else {
        add(family, Value::array(), Value::array());
      }
    }
    for (auto& [key, drafts] : drafts_) {
      for (Draft& draft : drafts) spare_.push_back(std::move(draft));
    }
    recycle();
    return std::move(out_);
  }

 private:
  struct Added {
    std::string address_type;
    Value ports;
    Value endpoints;
  };

  // Updates the draft's desired endpoints, which it takes from `desired`, and drops the others.
  // Returns how many it examined.
  std::size_t keep_known(Draft& draft, std::map<std::string, const Value*>& desired) const {
    const std::span<const Value> endpoints = (*draft.slice)["endpoints"].items();
    if (changed_ && !changed_->slices.contains(draft.slice->name())) {
      draft.kept = endpoints;
      return 0;
    }
    for (const Value& present : endpoints) {
      if (changed_ && !changed_->names.contains(present["targetRef"]["name"].as_string())) {
        draft.added.push_back(&present);
        continue;
      }
      const auto wanted = desired.extract(identity(present));
      if (!wanted || !(*wanted.mapped() == present)) draft.changed = true;
      if (wanted) draft.added.push_back(wanted.mapped());
    }
    return endpoints.size();
  }

  // Slices that change anyway take new endpoints first, the fullest before the others; then at most
  // one more slice is touched, the fullest that takes all the rest.
  static void place(std::vector<Draft>& drafts, EndpointRefs& left) {
    std::ranges::stable_sort(drafts,
                             [](const Draft& a, const Draft& b) { return a.size() > b.size(); });
    for (Draft& draft : drafts) {
      if (draft.changed && draft.size() > 0) fill(draft, left);
    }
    for (Draft& draft : drafts) {
      if (left.empty()) return;
      if (draft.size() + left.size() <= kMaxPerSlice) fill(draft, left);
    }
  }

  // Each slice has a copy of the labels and the ports. What does not fit follows in the next plan,
  // which the written slices trigger.
  bool has_capacity(const Value& ports) {
    out_.truncated = copies_.exceeded();
    if (out_.truncated) return false;
    copies_.spend(frame_.footprint() + ports.footprint());
    return true;
  }

  void add(const std::string& address_type, const Value& ports, Value endpoints) {
    ++families_[address_type];
    if (has_capacity(ports)) added_.push_back({address_type, ports, std::move(endpoints)});
  }

  // A slice to delete and one to create, of one family, are one update.
  void recycle() {
    for (Added& added : added_) {
      const auto spare = std::ranges::find_if(spare_, [&](const Draft& d) {
        return (*d.slice)["addressType"].as_string() == added.address_type;
      });
      if (spare != spare_.end()) {
        out_.update.push_back(updated(*spare, frame_, std::move(added.endpoints), added.ports));
        spare_.erase(spare);
        continue;
      }
      Value slice = frame_;
      slice.set("addressType", added.address_type);
      slice.set("endpoints", std::move(added.endpoints));
      slice.set("ports", std::move(added.ports));
      out_.create.push_back(std::move(slice));
    }
    for (Draft& draft : spare_) out_.remove.push_back(std::move(draft.slice));
  }

  const Value& frame_;
  const std::optional<ChangedPods>& changed_;
  ScanPacer* pacer_;
  std::map<std::string, std::vector<Draft>> drafts_;
  std::map<std::string, int> families_;  // kept and new slices, by address family
  std::vector<Added> added_;
  std::vector<Draft> spare_;  // slices that are no longer needed
  SliceChanges out_;
  Budget copies_{kBurstBytes};
};

}  // namespace

std::vector<std::string> service_of_slice(const api::Object& slice) {
  const api::NamespacedName key{slice.ns(), slice.labels()[kServiceName].as_string()};
  return {key.to_string()};
}

Task<SliceChanges> plan_slices(SliceInput input, ScanPacer* pacer) {
  EndpointPlanner planner(input, pacer);
  if (input.changed) planner.add_unchanged_groups(input.desired);
  for (const EndpointGroup& group : input.desired) co_await planner.group(&group);
  co_return planner.finish(input.placeholders);
}

}  // namespace skiff::controllers
