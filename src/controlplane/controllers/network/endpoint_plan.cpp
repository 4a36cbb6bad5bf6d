#include "network/endpoint_plan.hpp"

#include "skiff/lib/base/budget.hpp"

namespace skiff::controllers {
namespace {

using discoveryv1::Endpoint;
using PortsView = ListView<discoveryv1::EndpointPort>;
// They point into an existing slice or to the desired endpoints, so that unchanged slices are not
// copied.
using EndpointRefs = std::vector<Endpoint>;

std::string group_key(std::string_view address_type, PortsView ports) {
  std::string key = std::string(address_type) + " ";
  if (ports.empty()) return key + "[]";
  append_canonical_json(key, ports.json());
  return key;
}

// Identifies an endpoint independently of its conditions.
std::string identity(Endpoint endpoint) {
  std::string id;
  append_canonical_json(id, endpoint.addresses().json());
  id += endpoint.target_ref().uid();
  id += '/';
  id += endpoint.target_ref().name();
  return id;
}

// The planned state of an existing slice.
struct Draft {
  std::size_t size() const { return kept.size() + planned.size(); }

  Ptr<EndpointSlice> slice;
  bool changed = false;
  EndpointRefs planned;
  ListView<Endpoint> kept = api::absent<ListView<Endpoint>>();  // precede `planned`
};

// Returns a slice without metadata.
Document<EndpointSlice> make_slice(const EndpointGroup& group, ListView<Endpoint> kept,
                                   std::span<const Endpoint> added) {
  Document<EndpointSlice> slice;
  slice.edit().set_address_type(discoveryv1::AddressType::Constant{group.address_type});
  const auto endpoints = slice.edit().endpoints();
  endpoints.reset();
  for (const Endpoint endpoint : kept) endpoints.add(endpoint);
  for (const Endpoint endpoint : added) endpoints.add(endpoint);
  slice.edit().set_ports(group.ports);
  return slice;
}

class EndpointPlanner {
 public:
  EndpointPlanner(const SliceInput& input, metrics::Counter& examined)
      : prototype_(*input.prototype),
        mirrors_(input.mirrors),
        capacity_(mirrors_ ? kMaxAddresses : kMaxPerSlice),
        changed_(input.changed),
        examined_(examined) {
    for (const Ptr<EndpointSlice>& slice : input.existing) {
      if (slice->deleting()) continue;
      if (!mirrors_ && api::controller_of(*slice).uid() != api::controller_of(prototype_).uid()) {
        out_.remove.push_back(slice);
        continue;
      }
      const std::string key = group_key(slice->address_type().str(), slice->ports());
      drafts_[key].push_back({slice, !has_same_metadata(*slice)});
    }
  }

  // Adds a group for the slices that have none, because no pod of theirs has changed.
  void add_unchanged_groups(std::vector<EndpointGroup>& desired) const {
    std::map<std::string, EndpointGroup> groups;
    for (EndpointGroup& group : desired) {
      std::string key = group_key(group.address_type, *group.ports);
      groups.emplace(std::move(key), std::move(group));
    }
    for (const auto& [key, drafts] : drafts_) {
      const EndpointSlice slice = *drafts.front().slice;
      const auto has_endpoints = [](const Draft& d) { return !d.slice->endpoints().empty(); };
      if (groups.contains(key) || std::ranges::none_of(drafts, has_endpoints)) continue;
      EndpointGroup& group = groups[key];
      group.address_type = slice.address_type().str();
      if (!slice.ports().empty()) group.ports = SlicePorts(slice.ports());
    }
    desired.clear();
    for (auto& [key, group] : groups) desired.push_back(std::move(group));
  }

  // `desired` must outlive the planner.
  void plan_group(const EndpointGroup* desired) {
    std::vector<Draft> drafts;
    if (auto found = drafts_.extract(group_key(desired->address_type, *desired->ports))) {
      drafts = std::move(found.mapped());
    }
    std::map<std::string, Endpoint> by_identity;
    for (const Document<Endpoint>& endpoint : desired->endpoints) {
      by_identity.insert_or_assign(identity(*endpoint), *endpoint);
      examined_.add();
    }
    for (Draft& draft : drafts) examined_.add(refresh_endpoints(draft, by_identity));
    EndpointRefs left;
    for (const auto& [id, endpoint] : by_identity) left.push_back(endpoint);
    place(drafts, left);
    for (Draft& draft : drafts) {
      if (draft.size() == 0) {
        spare_.push_back(std::move(draft));
        continue;
      }
      ++families_[desired->address_type];
      if (!draft.changed || !reserve_copy(desired->ports)) continue;
      update(*draft.slice, make_slice(*desired, draft.kept, draft.planned));
      examined_.add(draft.size());
    }
    while (!left.empty()) {
      const std::size_t count = std::min(left.size(), capacity_);
      add(*desired, std::span(left).last(count));
      left.erase(left.end() - static_cast<long>(count), left.end());
      examined_.add(count);
    }
  }

  SliceChanges finish(std::span<const std::string> placeholders) {
    for (const std::string& family : placeholders) {
      if (families_.contains(family)) continue;
      const EndpointGroup placeholder{family};
      const auto empty = drafts_.find(group_key(family, *placeholder.ports));
      const bool exists = empty != drafts_.end() && !empty->second.empty() &&
                          !empty->second.front().changed &&
                          empty->second.front().slice->endpoints().empty();
      if (exists) {
        empty->second.erase(empty->second.begin());
      } else if (!keep_foreign_placeholder(family)) {
        add(placeholder, {});
      }
    }
    for (auto& [key, drafts] : drafts_) {
      for (Draft& draft : drafts) spare_.push_back(std::move(draft));
    }
    recycle();
    return std::move(out_);
  }

 private:
  bool has_same_metadata(EndpointSlice slice) const {
    return slice.labels() == prototype_.labels() &&
           (!mirrors_ || slice.annotations() == prototype_.annotations()) &&
           slice.metadata().owner_references() == prototype_.metadata().owner_references();
  }

  // As upstream, a placeholder is not replaced only because it has another owner, or none.
  bool keep_foreign_placeholder(const std::string& family) {
    const auto found = std::ranges::find_if(out_.remove, [&](const Ptr<EndpointSlice>& slice) {
      return slice->address_type().str() == family && slice->endpoints().empty() &&
             slice->ports().empty() && slice->labels() == prototype_.labels();
    });
    if (found == out_.remove.end()) return false;
    out_.remove.erase(found);
    return true;
  }

  // Moves endpoints into a draft slice until it is full or only `keep` are left.
  void fill(Draft& draft, EndpointRefs& left, std::size_t keep) const {
    while (left.size() > keep && draft.size() < capacity_) {
      draft.planned.push_back(left.back());
      left.pop_back();
      draft.changed = true;
    }
  }

  // Updates the draft's desired endpoints, which it takes from `desired`, and drops the others.
  // Returns how many it examined.
  std::size_t refresh_endpoints(Draft& draft, std::map<std::string, Endpoint>& desired) const {
    const ListView<Endpoint> endpoints = draft.slice->endpoints();
    if (changed_ && !changed_->slices.contains(draft.slice->name())) {
      draft.kept = endpoints;
      return 0;
    }
    for (const Endpoint present : endpoints) {
      if (changed_ && !changed_->names.contains(present.target_ref().name())) {
        draft.planned.push_back(present);
        continue;
      }
      const auto wanted = desired.extract(identity(present));
      if (!wanted || wanted.mapped() != present) draft.changed = true;
      if (wanted) draft.planned.push_back(wanted.mapped());
    }
    return endpoints.size();
  }

  // Slices that change anyway take new endpoints first, the fullest before the others; then at most
  // one more slice is touched, the fullest that takes all that would not fill a new slice.
  void place(std::vector<Draft>& drafts, EndpointRefs& left) const {
    std::ranges::stable_sort(drafts,
                             [](const Draft& a, const Draft& b) { return a.size() > b.size(); });
    for (Draft& draft : drafts) {
      if (draft.changed && draft.size() > 0) fill(draft, left, 0);
    }
    for (Draft& draft : drafts) {
      const std::size_t rest = left.size() % capacity_;
      if (draft.size() + rest <= capacity_) fill(draft, left, left.size() - rest);
    }
  }

  // Each slice has a copy of the labels and the ports. What does not fit follows in the next plan,
  // which the written slices trigger.
  bool reserve_copy(const SlicePorts& ports) {
    out_.truncated = copies_.exceeded();
    if (out_.truncated) return false;
    copies_.spend(prototype_.json().footprint() + ports.json().footprint());
    return true;
  }

  void add(const EndpointGroup& group, std::span<const Endpoint> endpoints) {
    ++families_[group.address_type];
    if (!reserve_copy(group.ports)) return;
    new_slices_.push_back(make_slice(group, api::absent<ListView<Endpoint>>(), endpoints));
  }

  // Plans to replace the content of `present` by that of `next`.
  void update(EndpointSlice present, Document<EndpointSlice> next) {
    next.edit()
        .set_metadata(present.metadata())
        .metadata()
        .set_labels(prototype_.labels())
        .set_owner_references(prototype_.metadata().owner_references());
    if (mirrors_) next.edit().metadata().set_annotations(if_set(prototype_.annotations()));
    out_.update.push_back(std::move(next));
  }

  // A slice to delete and one to create, of one family, are one update.
  void recycle() {
    for (Document<EndpointSlice>& added : new_slices_) {
      const auto spare = std::ranges::find_if(
          spare_, [&](const Draft& d) { return d.slice->address_type() == added->address_type(); });
      if (spare != spare_.end()) {
        update(*spare->slice, std::move(added));
        spare_.erase(spare);
        continue;
      }
      added.edit().set_metadata(prototype_.metadata());
      out_.create.push_back(std::move(added));
    }
    for (Draft& draft : spare_) out_.remove.push_back(std::move(draft.slice));
  }

  EndpointSlice prototype_;
  bool mirrors_;
  std::size_t capacity_;  // endpoints in one slice
  const std::optional<ChangedPods>& changed_;
  metrics::Counter& examined_;
  std::map<std::string, std::vector<Draft>> drafts_;
  std::map<std::string, int> families_;              // kept and new slices, by address family
  std::vector<Document<EndpointSlice>> new_slices_;  // without metadata
  std::vector<Draft> spare_;                         // slices that are no longer needed
  SliceChanges out_;
  static constexpr std::size_t kMaxCopiedBytes = 16U << 20U;
  Budget copies_{kMaxCopiedBytes};
};

}  // namespace

api::NamespacedName service_key(EndpointSlice slice) {
  return {slice.ns(), slice.labels()[kServiceName]};
}

std::vector<std::string> service_of_slice(EndpointSlice slice) {
  return {service_key(slice).to_string()};
}

SliceChanges plan_slices(SliceInput input, metrics::Counter& examined) {
  EndpointPlanner planner(input, examined);
  if (input.changed) planner.add_unchanged_groups(input.desired);
  for (const EndpointGroup& group : input.desired) planner.plan_group(&group);
  return planner.finish(input.placeholders);
}

}  // namespace skiff::controllers
