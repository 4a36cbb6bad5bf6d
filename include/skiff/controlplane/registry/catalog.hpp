// The currently served kinds: built-in ones and those defined by CRDs. Lookups reflect every CRD
// that this server has seen, starting with the write that establishes it.
//
// Use only on the event loop. An entry stays valid while a ResourcePtr refers to it.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::registry {

inline constexpr std::string_view kCrdKeys = "/apiextensions.k8s.io/customresourcedefinitions/";

class Catalog {
 public:
  // Selects built-in kinds. Null selects none.
  using Filter = std::function<bool(const api::Resource&)>;

  explicit Catalog(store::Store& store, Filter is_disabled = nullptr)
      : store_(store), is_disabled_(std::move(is_disabled)) {}

  // Looks up a served version. Returns an empty pointer if there is none.
  api::ResourcePtr find(std::string_view group, std::string_view version, std::string_view plural);
  api::ResourcePtr find_kind(std::string_view group, std::string_view version,
                             std::string_view kind);
  // Looks up the storage version.
  api::ResourcePtr stored(std::string_view group, std::string_view plural);
  // The other versions and groups of the same objects, including those that a CRD does not serve.
  std::vector<api::ResourcePtr> equivalent_resources(const api::Resource& resource);
  // Built-in kinds first, in discovery's order; custom ones by group. Omits CRDs that are served
  // but not established yet.
  std::vector<api::ResourcePtr> all();
  std::vector<api::ResourcePtr> custom();
  // The stored CRD. Null for a built-in kind, or if the CRD has been deleted.
  store::ItemPtr definition_of(const api::Resource& resource) const;
  // Afterwards, definition_of() does not have to wait for the disk.
  Task<void> page_in_definitions() const { return store_.page_in(store::Range::prefix(kCrdKeys)); }
  // Increases on every change. Data derived from all() is valid while it stays the same.
  std::uint64_t generation();

 private:
  bool serves(const api::Resource* built_in) const;
  void refresh();
  void apply(const store::Item& item, bool erased);
  template <class Match>
  api::ResourcePtr first_custom(Match match);

  store::Store& store_;
  Filter is_disabled_;
  store::Mirror mirror_{store_, kCrdKeys};
  std::map<std::string, std::vector<api::ResourcePtr>> definitions_;  // by store key
  std::set<std::string> installing_;
  std::uint64_t generation_ = 1;
};

}  // namespace skiff::registry
