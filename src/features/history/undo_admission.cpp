#include "undo_admission.hpp"

#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::history {
namespace {

using registry::WriteContext;
using RegistryWrite = registry::Registry::Write;

constexpr std::string_view kManagerPrefix = "skiff-undo@";

bool is_undo(const WriteContext& context) {
  return context.manager == kUndoManager || restored_revision(context.manager) > 0;
}

std::string core_key(std::string_view plural, const std::string& ns, const std::string& name) {
  return registry::key_range({api::find_resource("", "v1", plural), ns, name, ""}).begin;
}

// The store keys of the objects without which admission refuses `write`.
std::vector<std::string> prerequisites(const RegistryWrite& write) {
  const registry::Target& target = write.target;
  if (write.type != RegistryWrite::Type::create || target.ns.empty()) return {};
  std::vector<std::string> keys{core_key("namespaces", "", target.ns)};
  const auto& account = api::corev1::Pod(write.object).spec().service_account_name();
  if (target.resource->is("", "pods") && !account.empty()) {
    keys.push_back(core_key("serviceaccounts", target.ns, account));
  }
  return keys;
}

class UndoPlugin final : public registry::AdmissionPlugin {
 public:
  explicit UndoPlugin(store::Store& store) : store_(store) {}

  bool handles(const api::Resource&) const override { return false; }
  bool needs_preparation(const RegistryWrite& write, const WriteContext& context) override {
    return write.type != RegistryWrite::Type::remove && is_undo(context);
  }
  Task<Result<void>> prepare(const RegistryWrite* write, WriteContext* context) override {
    context->keep_managed_fields = true;
    const store::Revision revision = context->dry_run ? restored_revision(context->manager) : 0;
    if (revision <= 0 || !context->authorize_revision) co_return Result<void>();
    SKIFF_CO_CHECK(co_await context->authorize_revision(revision));
    for (const std::string& key : prerequisites(*write)) {
      if (store_.get(key)) continue;
      const Result<store::ItemPtr> item = co_await store_.get_at(key, revision);
      if (item) context->assumed_objects.push_back(*item);  // else admission reports it missing
    }
    co_return Result<void>();
  }

 private:
  store::Store& store_;
};

}  // namespace

std::string undo_manager(store::Revision revision) {
  return fmt::format("{}{}", kManagerPrefix, revision);
}

store::Revision restored_revision(std::string_view manager) {
  if (!manager.starts_with(kManagerPrefix)) return 0;
  return parse_integer<store::Revision>(manager.substr(kManagerPrefix.size())).value_or(0);
}

std::shared_ptr<registry::AdmissionPlugin> make_undo_plugin(store::Store& store) {
  return std::make_shared<UndoPlugin>(store);
}

}  // namespace skiff::history
